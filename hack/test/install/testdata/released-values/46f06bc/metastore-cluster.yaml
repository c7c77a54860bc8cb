# The cluster's name; empty is the release's.
name: ""
labels: {}
annotations: {}

# The cluster's spec, as in docs/reference.md; the API server checks it.
spec:
  replicas: 3
  engine: RocksDB
  storage:
    size: 10Gi
