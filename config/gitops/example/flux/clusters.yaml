apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: metastore-clusters
  namespace: flux-system
spec:
  dependsOn:
  - name: metastore-operator
  interval: 10m
  sourceRef:
    kind: GitRepository
    name: platform
  path: ./clusters
  prune: true
  # Flux assesses health from the Ready, Reconciling and Stalled conditions.
  wait: true
  timeout: 15m
