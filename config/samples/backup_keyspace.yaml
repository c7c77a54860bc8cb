# A backup of only the keyspace "blue". Its owner needs no permissions on the hosting cluster.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackup
metadata:
  name: blue-once
spec:
  keyspaceRef:
    name: blue
  destination:
    pvc:
      claimName: blue-backups
      create:
        size: 1Gi
