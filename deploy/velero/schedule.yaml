# Backs up the KvCluster `orders` and its Secrets every hour, and no volumes. The data is in the
# cluster's own archive. See docs/integrations.md.
apiVersion: velero.io/v1
kind: Schedule
metadata:
  name: orders
  namespace: velero
spec:
  schedule: "23 * * * *"
  template:
    includedNamespaces: [data]
    includedResources: [kvclusters.quorate.dev, kvkeyspaces.quorate.dev, secrets, serviceaccounts]
    # The operator's chart installs the CRD.
    includeClusterResources: false
    orLabelSelectors:
      # The KvCluster, its KvKeyspaces, and the Secrets and the ServiceAccount that you created.
      - matchLabels:
          example.com/backup: orders
      # The operator's CAs and certificates. Without them, clients need new certificates.
      - matchLabels:
          app.kubernetes.io/managed-by: quorate-operator
          quorate.dev/cluster: orders
    snapshotVolumes: false
    defaultVolumesToFsBackup: false
    ttl: 720h
