apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: metastore-operator
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "0" # before the clusters
spec:
  project: default
  source:
    repoURL: https://git.example.org/platform.git
    targetRevision: main
    path: operator
  destination:
    server: https://kubernetes.default.svc
    namespace: metastore-system
  syncPolicy:
    automated: {selfHeal: true}
    # Server-side apply, because the CRDs are too large for client-side apply's annotation.
    syncOptions: [ServerSideApply=true, CreateNamespace=true]
