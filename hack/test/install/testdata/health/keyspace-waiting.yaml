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
    message: MetaStoreCluster team/store is not available
    observedGeneration: 1
    reason: ClusterUnavailable
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: MetaStoreCluster team/store is not available
    observedGeneration: 1
    reason: ClusterUnavailable
    status: "True"
    type: Reconciling
  observedGeneration: 1
