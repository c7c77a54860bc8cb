apiVersion: v2
name: metastore-cluster
description: A MetaStoreCluster. Requires the operator, which the metastore chart installs
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.31.0-0"
keywords: [etcd, raft, metadata]
home: https://metastore.io
annotations:
  org.opencontainers.image.licenses: Apache-2.0
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: database
