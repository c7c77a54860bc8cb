# Restores the cluster "three" in place from the backup "three-once", replacing its
# current data. Apply this file on its own.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreRestore
metadata:
  name: three-back-to-once
spec:
  mode: InPlace
  clusterName: three
  confirmClusterName: three
  source:
    backupRef:
      name: three-once
