# A cluster with authentication enabled. It waits for the Secrets `shop-root` and `shop-reports`,
# which each need the key `password`. See docs/security.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: shop
spec:
  replicas: 3
  auth:
    enabled: true
    rootSecretName: shop-root
    # The operator deletes every other user except root.
    users:
      # The common name of the certificate in `shop-client-credentials`, in the namespace `default`.
      - name: shop.default.client
        roles: [orders]
      - name: reports
        secretName: shop-reports
        roles: [reader]
    roles:
      - name: orders
        permissions:
          - {access: ReadWrite, prefix: orders/}
      - name: reader
        permissions:
          - {access: Read, prefix: ""}
