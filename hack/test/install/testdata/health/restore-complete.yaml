apiVersion: metastore.io/v1alpha1
kind: MetaStoreRestore
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  clusterName: store
  confirmClusterName: store
  mode: InPlace
  source:
    backupRef: {name: nightly}
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the cluster serves
    observedGeneration: 1
    reason: Restored
    status: "True"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the cluster serves
    observedGeneration: 1
    reason: Restored
    status: "True"
    type: Complete
  observedGeneration: 1
