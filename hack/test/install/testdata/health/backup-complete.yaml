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
    message: revision 12 of store is in the destination
    observedGeneration: 1
    reason: Complete
    status: "True"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: revision 12 of store is in the destination
    observedGeneration: 1
    reason: Complete
    status: "True"
    type: Complete
  observedGeneration: 1
