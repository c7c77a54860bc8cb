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
    message: the first volume is being filled
    observedGeneration: 1
    reason: Filling
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the first volume is being filled
    observedGeneration: 1
    reason: Filling
    status: "True"
    type: Reconciling
  observedGeneration: 1
