# Three clusters and a keyspace with two partitions, for `quorate up`. Append the Secrets `root` and
# `shop`, each with the key `password`. See docs/keyspaces.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: pool-a
spec:
  replicas: 1
  autoCompaction: {mode: Periodic, retention: 10m}
  auth:
    enabled: true
    rootSecretName: root
    users: [{name: shop, secretName: shop}]
---
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: pool-b
spec:
  replicas: 1
  autoCompaction: {mode: Periodic, retention: 10m}
  auth:
    enabled: true
    rootSecretName: root
    users: [{name: shop, secretName: shop}]
---
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: pool-c
spec:
  replicas: 1
  autoCompaction: {mode: Periodic, retention: 10m}
  auth:
    enabled: true
    rootSecretName: root
    users: [{name: shop, secretName: shop}]
---
apiVersion: quorate.dev/v1alpha1
kind: KvKeyspace
metadata:
  name: shop
spec:
  partitions:
    - {name: main, cluster: pool-a}
    - {name: orders, cluster: pool-b, prefixes: [orders/]}
