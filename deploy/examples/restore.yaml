# Creates the cluster of backup.yaml from its archive, and continues the backup at the same URL. It
# needs the same Secrets. Once the cluster exists, `restore` is ignored. See docs/backup.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: orders
spec:
  replicas: 3
  bootstrap:
    restore:
      url: s3://backups/orders
      region: eu-central-1
      credentials: {secretName: orders-s3}
      encryption: {secretName: orders-keys}
      # The default is the end of the archive. Add at most one of these:
      #   at: "2026-01-31T14:30:00Z"    # an earlier time, or a revision
      #   follow: true                  # a standby, until `kubectl quorate promote`
      #   ifEmpty: New                  # an empty cluster if there is no backup yet
  backup:
    url: s3://backups/orders
    region: eu-central-1
    credentials: {secretName: orders-s3}
    encryption: {secretName: orders-keys}
