# External etcd for the Cluster API workload cluster `edge`. Apply it to the management cluster, in the
# namespace of the Cluster, before control-plane.yaml. See docs/integrations.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: edge-store
  namespace: default
spec:
  replicas: 3
  storage:
    size: 8Gi
  # The control plane machines connect from outside the management cluster.
  service:
    type: LoadBalancer
    # Replace with the network of those machines.
    loadBalancerSourceRanges: [192.0.2.0/24]
  tls:
    client:
      # Replace with the DNS name or IP address of the load balancer, as in control-plane.yaml.
      extraNames: [edge-store.example.com]
      # Machines keep the client certificate that they were created with. The operator renews it
      # after eight months, which leaves four months to roll out new machines.
      duration: 8760h
  # `name` is the name of the Cluster. Creates the Secrets edge-etcd and edge-apiserver-etcd-client.
  clientSecrets:
    - {name: edge, format: ClusterAPI}
