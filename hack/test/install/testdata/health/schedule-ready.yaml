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
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: Backups are running on schedule
    observedGeneration: 1
    reason: Scheduled
    status: "True"
    type: Ready
  observedGeneration: 1
