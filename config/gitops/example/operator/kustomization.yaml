# The operator and its CRDs. To pin a version, replace ../../../default with
# a release manifest.
resources:
- ../../../default
patches:
# Never prune the CRDs: deleting one deletes all its custom resources.
- target: {kind: CustomResourceDefinition}
  patch: |-
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata:
      name: any
      annotations:
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
        kustomize.toolkit.fluxcd.io/prune: disabled
