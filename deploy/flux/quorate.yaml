# The operator, then your clusters. Set url to where you keep this repository, and the image to yours.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: quorate
  namespace: flux-system
spec:
  url: https://git.example/quorate.git
  ref: {branch: main}
  interval: 1h
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: quorate
  namespace: flux-system
spec:
  releaseName: quorate
  targetNamespace: quorate-system
  interval: 1h
  install: {createNamespace: true}
  chart:
    spec:
      chart: charts/quorate-operator
      sourceRef: {kind: GitRepository, name: quorate}
  values:
    image: {repository: quorate/quorate}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: kvclusters
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: flux-system}
  path: ./kvclusters
  interval: 10m
  # Until the definition of KvCluster is there.
  retryInterval: 30s
  # A file that is deleted by mistake must not stop a store.
  prune: false
  # The conditions of a KvCluster are those that Flux waits for.
  wait: true
  timeout: 15m
