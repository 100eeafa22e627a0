# The store of a hosted Kubernetes control plane, with its events in a second cluster.
# Apply pool.yaml first. See docs/keyspaces.md.
apiVersion: quorate.dev/v1alpha1
kind: KvKeyspace
metadata:
  name: shop
spec:
  partitions:
    - {name: main, cluster: pool-a, quota: 512Mi}
    - {name: events, cluster: pool-b, quota: 256Mi, resources: [/events]}
  limits: {requestsPerSecond: 500, writeBytesPerSecond: 256Ki}
  clientSecrets:
    - {name: shop-etcd, format: HyperShift}
