# Three members on this machine:  cargo run -- up deploy/examples/kvcluster.yaml
# Change replicas and save to scale. For Kubernetes there is kubernetes.yaml.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: example
spec:
  replicas: 3
  storage:
    size: 1Gi
  # Members on one machine talk over loopback, in the clear. On Kubernetes, encryption is the default.
  tls:
    peer: {mode: Disabled}
    client: {mode: Disabled}
