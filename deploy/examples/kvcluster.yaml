# Three members on this machine:  cargo run -- up deploy/examples/kvcluster.yaml
# To scale, change replicas and save the file. For Kubernetes, use kubernetes.yaml.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: example
spec:
  replicas: 3
  storage:
    size: 1Gi
  # Local members use loopback without TLS. On Kubernetes, TLS is enabled by default.
  tls:
    peer: {mode: Disabled}
    client: {mode: Disabled}
