# A cluster whose clients must be users. It waits for the Secrets `shop-root` and `shop-reports`, each
# with a key `password`: see docs/operate.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: shop
spec:
  replicas: 3
  auth:
    enabled: true
    rootSecretName: shop-root
    # All users but root: any other is deleted.
    users:
      # The certificate of the Secret `shop-client-credentials`, in the namespace `default`.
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
