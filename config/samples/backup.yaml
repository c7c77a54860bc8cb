# A one-time backup of the cluster "three" to a PVC that the operator creates. It is taken
# from a follower, and is complete once the artifact has been read back and verified.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreBackup
metadata:
  name: three-once
spec:
  clusterRef:
    name: three
  destination:
    pvc:
      claimName: backups
      create:
        size: 10Gi
