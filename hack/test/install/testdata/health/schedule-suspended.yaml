apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackupSchedule
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  schedule: 30 2 * * *
  template:
    spec:
      clusterRef: {name: store}
      destination:
        pvc: {claimName: backups}
  suspend: true
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: Scheduled backups are suspended
    observedGeneration: 1
    reason: Suspended
    status: "True"
    type: Ready
  observedGeneration: 1
