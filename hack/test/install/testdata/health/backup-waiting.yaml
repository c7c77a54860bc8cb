apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackup
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  clusterRef: {name: store}
  destination:
    pvc: {claimName: backups}
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the claim backups does not exist
    observedGeneration: 1
    reason: ClaimMissing
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: the claim backups does not exist
    observedGeneration: 1
    reason: ClaimMissing
    status: "True"
    type: Stalled
  observedGeneration: 1
