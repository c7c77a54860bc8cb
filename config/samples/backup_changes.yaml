# Nightly backups plus a change archive, for point-in-time recovery (PITR) within the last
# seven days.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackupSchedule
metadata:
  name: always
spec:
  schedule: 30 2 * * *
  retention:
    daily: 30
  changes:
    keepDays: 7
  template:
    spec:
      clusterRef:
        name: three
      destination:
        pvc:
          claimName: changes
          create:
            size: 100Gi
      deletionPolicy: Delete
