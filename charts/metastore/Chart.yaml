apiVersion: v2
name: metastore
description: The operator for MetaStore, a replicated metadata store compatible with the etcd v3 API
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.31.0-0"
keywords: [etcd, raft, metadata, operator]
home: https://metastore.io
annotations:
  org.opencontainers.image.licenses: Apache-2.0
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: database
  artifacthub.io/operator: "true"
  artifacthub.io/crds: |
    - {kind: MetaStoreCluster, version: v1alpha1, name: metastoreclusters.metastore.io, displayName: Cluster, description: A replicated store compatible with the etcd v3 API}
    - {kind: MetaStoreKeyspace, version: v1alpha1, name: metastorekeyspaces.metastore.io, displayName: Keyspace, description: An isolated key-value store within a cluster}
    - {kind: MetaStoreBackup, version: v1alpha1, name: metastorebackups.metastore.io, displayName: Backup, description: One backup of a cluster or a keyspace}
    - {kind: MetaStoreBackupSchedule, version: v1alpha1, name: metastorebackupschedules.metastore.io, displayName: Backup schedule, description: Periodic backups}
    - {kind: MetaStoreRestore, version: v1alpha1, name: metastorerestores.metastore.io, displayName: Restore, description: One restore of a cluster or a keyspace}
