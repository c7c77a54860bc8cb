apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  clusterRef: {name: store}
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: MetaStoreCluster team/store does not exist
    observedGeneration: 1
    reason: ClusterMissing
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: MetaStoreCluster team/store does not exist
    observedGeneration: 1
    reason: ClusterMissing
    status: "True"
    type: Stalled
  observedGeneration: 1
