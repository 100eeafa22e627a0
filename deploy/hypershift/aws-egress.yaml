# Lets the hosted API servers reach the members of hostedcluster.yaml. On the platform AWS, HyperShift's
# own egress policy blocks connections to pods in other namespaces.
#
# Apply this only where that policy exists. If no other egress policy selects these pods, this one
# blocks all their other outgoing traffic, including DNS.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-egress
  # The control plane namespace: the HostedCluster's namespace and name, joined by a hyphen.
  namespace: clusters-tenant
spec:
  podSelector:
    matchExpressions:
      - key: app
        operator: In
        values: [kube-apiserver, openshift-apiserver, openshift-oauth-apiserver]
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: clusters}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              app.kubernetes.io/instance: tenant-store
      ports:
        - {protocol: TCP, port: 2379}
