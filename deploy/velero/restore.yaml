# Recreates the KvCluster `orders` and its Secrets from a backup of schedule.yaml. Install the
# operator first. See docs/integrations.md.
apiVersion: velero.io/v1
kind: Restore
metadata:
  name: orders
  namespace: velero
spec:
  # A backup that contains the KvCluster. `scheduleName` would select the latest one, which lacks it
  # if the cluster was deleted before that backup.
  backupName: orders-20260131142300
  restorePVs: false
  # Do not set restoreStatus. The old status describes members and volumes that no longer exist.
