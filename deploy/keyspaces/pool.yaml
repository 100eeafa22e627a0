# Two clusters that share a client CA, so that they can serve KvKeyspaces. They wait for the Secret
# `pool-root`, which needs the key `password`. See docs/keyspaces.md.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: pool-a
spec:
  replicas: 3
  auth: {enabled: true, rootSecretName: pool-root}
  autoCompaction: {mode: Periodic, retention: 10m}
  tls:
    client: {authoritySecretName: pool-ca}
---
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: pool-b
spec:
  replicas: 3
  auth: {enabled: true, rootSecretName: pool-root}
  autoCompaction: {mode: Periodic, retention: 10m}
  tls:
    client: {authoritySecretName: pool-ca}
