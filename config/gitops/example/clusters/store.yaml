apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  name: store
  namespace: store
  annotations:
    # Prevent a mistake in the Git repository from deleting the cluster.
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  replicas: 3
  engine: RocksDB
  storage:
    size: 10Gi
  networkPolicy: {}   # only members reach port 2380
