# Installs the operator, then applies your clusters. Set `url` to your copy of this repository, and
# `image` to your image. See docs/integrations.md.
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
  # Store the release where `helm -n quorate-system` looks for it.
  storageNamespace: quorate-system
  interval: 1h
  install: {createNamespace: true}
  chart:
    spec:
      chart: charts/quorate-operator
      # Upgrade on every new commit. By default, Flux upgrades only when the chart version changes.
      reconcileStrategy: Revision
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
  # Applying fails until the HelmRelease has installed the KvCluster CRD.
  retryInterval: 30s
  # Keep a cluster running if its file is deleted by mistake.
  prune: false
  # Wait until every KvCluster is Ready.
  wait: true
  timeout: 15m
