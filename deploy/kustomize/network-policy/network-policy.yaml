# The NetworkPolicy for traffic to and from the operator.
# Rendered from charts/quorate-operator by `cargo xtask chart --fix`, digest 4c3dfa5dbaa7af18. Do not edit.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/component: operator
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - port: http
  egress:
    # DNS. On OpenShift its pods listen on port 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    # The Kubernetes API. It is no pod, so no selector can name it.
    - ports:
        - port: 443
        - port: 6443
    # Members: clients' port and admin port.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              app.kubernetes.io/component: node
      ports:
        - port: 2379
        - port: 2381
