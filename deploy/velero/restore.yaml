# Recreates the KvCluster `orders` and its Secrets from the latest backup of schedule.yaml. Install
# the operator first. See docs/integrations.md.
apiVersion: velero.io/v1
kind: Restore
metadata:
  name: orders
  namespace: velero
spec:
  scheduleName: orders
  restorePVs: false
  # Do not set restoreStatus. The old status describes members and volumes that no longer exist.
