# The operator, from its chart. Set repoURL to where you keep this repository, and the image to yours.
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
    # Without `prune`: the definition of KvCluster would take every cluster along.
    automated: {selfHeal: true}
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
