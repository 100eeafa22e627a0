# A cluster with continuous backup to S3. It serves clients without the Secrets `orders-s3` and
# `orders-keys`, but it is not Ready until its first full copy is in the bucket. See docs/backup.md.
#   kubectl create secret generic orders-s3 --from-literal=AWS_ACCESS_KEY_ID=ID --from-literal=AWS_SECRET_ACCESS_KEY=KEY
#   openssl rand -base64 32 > keys    # store a copy outside Kubernetes
#   kubectl create secret generic orders-keys --from-file=keys
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: orders
spec:
  replicas: 3
  backup:
    url: s3://backups/orders
    region: eu-central-1
    credentials: {secretName: orders-s3}
    encryption: {secretName: orders-keys}
    # These are the defaults.
    interval: 5s
    retention: 7d
    verifySchedule: "17 3 * * *"
