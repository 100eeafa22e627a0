# A cluster that restores itself from its archive when Velero recreates it.
# See docs/integrations.md.
#
# It needs the namespace `data`, and two Secrets with the label that schedule.yaml selects:
#   kubectl -n data create secret generic orders-bucket --from-env-file=credentials.env
#   kubectl -n data create secret generic orders-keys --from-literal=keys="$(openssl rand -base64 32)"
#   kubectl -n data label secret orders-bucket orders-keys example.com/backup=orders
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: orders
  namespace: data
  labels:
    example.com/backup: orders
spec:
  replicas: 3
  backup:
    url: s3://backups/orders
    credentials: {secretName: orders-bucket}
    encryption: {secretName: orders-keys}
  bootstrap:
    # The same archive. Without `at`, the cluster is restored to its end.
    restore:
      url: s3://backups/orders
      credentials: {secretName: orders-bucket}
      encryption: {secretName: orders-keys}
      # The first time, the archive is empty and a new cluster is created.
      ifEmpty: New
