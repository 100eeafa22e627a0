apiVersion: v2
name: quorate-operator
description: The Kubernetes operator for Quorate, a replicated key-value store that serves the etcd v3 API.
type: application
# `cargo xtask fix` copies both versions and the image tag below from Cargo.toml.
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.33.0-0"
keywords:
  - etcd
  - key-value
  - raft
  - operator
  - database
maintainers:
  - name: The Quorate authors
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Seamless Upgrades
  artifacthub.io/prerelease: "true"
  artifacthub.io/crds: |
    - kind: KvCluster
      version: v1alpha1
      name: kvclusters.quorate.dev
      displayName: Quorate cluster
      description: A replicated key-value store that speaks the etcd v3 API.
    - kind: KvKeyspace
      version: v1alpha1
      name: kvkeyspaces.quorate.dev
      displayName: Quorate keyspace
      description: One tenant's store, with its own keys, leases and limits, in shared clusters.
  artifacthub.io/crdsExamples: |
    - apiVersion: quorate.dev/v1alpha1
      kind: KvCluster
      metadata:
        name: demo
      spec:
        replicas: 3
        storage:
          size: 8Gi
  artifacthub.io/images: |
    - name: quorate
      image: quorate/quorate:0.4.0
