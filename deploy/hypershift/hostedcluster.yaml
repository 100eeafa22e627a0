# A HyperShift hosted cluster with Quorate as its unmanaged etcd.
#
# This file is not enough to start a control plane. It turns off HyperShift's PKI, so you must supply
# the control plane's certificates and the ConfigMap `etcd-ca`.
# Read docs/integrations.md first.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: tenant-store
  # HyperShift reads the client Secret from the namespace of the HostedCluster.
  namespace: clusters
spec:
  replicas: 3
  storage:
    size: 8Gi
  # OpenShift assigns the user and group IDs. Remove this on other management clusters.
  platformUserIDs: true
  clientSecrets:
    - {name: tenant-etcd, format: HyperShift}
---
apiVersion: hypershift.openshift.io/v1beta1
kind: HostedCluster
metadata:
  name: tenant
  namespace: clusters
  annotations:
    # Otherwise HyperShift writes its own CA to `etcd-ca`, and the API servers reject the members.
    hypershift.openshift.io/disable-pki-reconciliation: "true"
spec:
  etcd:
    managementType: Unmanaged
    unmanaged:
      endpoint: https://tenant-store-client.clusters.svc:2379
      tls:
        clientSecret: {name: tenant-etcd}
  # The remaining values are placeholders. Use those of your own HostedCluster.
  release:
    image: registry.example.com/ocp-release:latest
  pullSecret: {name: tenant-pull-secret}
  platform: {type: None}
  networking:
    clusterNetwork: [{cidr: 10.132.0.0/14}]
    serviceNetwork: [{cidr: 172.31.0.0/16}]
  services:
    - {service: APIServer, servicePublishingStrategy: {type: LoadBalancer}}
    - {service: OAuthServer, servicePublishingStrategy: {type: Route}}
    - {service: Konnectivity, servicePublishingStrategy: {type: Route}}
    - {service: Ignition, servicePublishingStrategy: {type: Route}}
