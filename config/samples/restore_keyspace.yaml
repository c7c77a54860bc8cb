# A keyspace that is bootstrapped from an etcd snapshot (etcdctl snapshot save) in the PVC
# etcd-snapshots. The Secret green-keyspace is created once the restore is complete.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreRestore
metadata:
  name: green-from-etcd
spec:
  mode: Keyspace
  keyspaceName: green
  source:
    etcdSnapshot:
      destination:
        pvc:
          claimName: etcd-snapshots
      file: snapshot.db
---
apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  name: green
spec:
  clusterRef:
    name: tenants
  bootstrap:
    restore: green-from-etcd
