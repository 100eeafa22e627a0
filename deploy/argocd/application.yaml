# Installs the operator from its chart. Set `repoURL` to your copy of this repository, and `image` to
# your image. See docs/integrations.md.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: quorate
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example/quorate.git
    targetRevision: main
    path: charts/quorate-operator
    helm:
      releaseName: quorate
      valuesObject:
        image: {repository: quorate/quorate}
  destination:
    server: https://kubernetes.default.svc
    namespace: quorate-system
  syncPolicy:
    # Do not add `prune`: deleting the KvCluster CRD deletes every cluster.
    automated: {selfHeal: true}
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
