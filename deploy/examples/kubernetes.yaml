# A cluster of three members on Kubernetes. Omitted fields have defaults. TLS is enabled by default.
#   kubectl apply -f deploy/examples/kubernetes.yaml
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: example
spec:
  replicas: 3
  storage:
    size: 1Gi
