# The control plane of the Cluster `edge`, with kvcluster.yaml as its etcd. Copy the `etcd` section into
# the KubeadmControlPlane of your provider's template; the other values are placeholders.
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata:
  name: edge-control-plane
  namespace: default
spec:
  replicas: 3
  version: v1.34.0
  machineTemplate:
    spec:
      infrastructureRef:
        apiGroup: infrastructure.cluster.x-k8s.io
        kind: ExampleMachineTemplate
        name: edge-control-plane
  kubeadmConfigSpec:
    clusterConfiguration:
      etcd:
        external:
          # The host must be in spec.tls.client.extraNames of the KvCluster.
          endpoints:
            - https://edge-store.example.com:2379
          # Cluster API writes the contents of the two Secrets to these paths on each machine.
          caFile: /etc/kubernetes/pki/etcd/ca.crt
          certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt
          keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key
