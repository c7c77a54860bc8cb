apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackupSchedule
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  schedule: 99 2 * * *
  template:
    spec:
      clusterRef: {name: store}
      destination:
        pvc: {claimName: backups}
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: 99 is no minute
    observedGeneration: 1
    reason: ScheduleInvalid
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: 99 is no minute
    observedGeneration: 1
    reason: ScheduleInvalid
    status: "True"
    type: Stalled
  observedGeneration: 1
