# Adds Argo CD health checks for MetaStore's custom resources. Use this directory as
# a component of the kustomization that contains your argocd-cm.
#   components: [https://.../config/gitops/argocd]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
- name: argocd-cm
  behavior: merge
  files:
  - resource.customizations.health.metastore.io_MetaStoreCluster=health.lua
  - resource.customizations.health.metastore.io_MetaStoreBackup=health.lua
  - resource.customizations.health.metastore.io_MetaStoreBackupSchedule=health.lua
  - resource.customizations.health.metastore.io_MetaStoreRestore=health.lua
  - resource.customizations.health.metastore.io_MetaStoreKeyspace=health.lua
  options:
    disableNameSuffixHash: true
