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
    message: the artifact does not verify
    observedGeneration: 1
    reason: Corrupt
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the artifact does not verify
    observedGeneration: 1
    reason: Corrupt
    status: "True"
    type: Failed
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the artifact does not verify
    observedGeneration: 1
    reason: Corrupt
    status: "True"
    type: Stalled
  observedGeneration: 1
