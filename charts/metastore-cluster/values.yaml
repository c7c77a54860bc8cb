# Name of the cluster. Defaults to the release name.
name: ""
labels: {}
annotations: {}

# The MetaStoreCluster spec (see docs/reference/crds.md). The API server validates it.
spec:
  replicas: 3
  engine: RocksDB
  storage:
    size: 10Gi
  # server:
  #   quotaProtection: true   # recommended, see docs/operate/quota-protection.md
  #   config: {max-request-bytes: 10485760}   # server flags, see docs/operate/tuning.md
  # service: {type: LoadBalancer}   # see docs/operate/connect.md
  # inheritedMetadata: {labels: {team: storage}}   # this and podTemplate: see docs/operate/customize.md
  # networkPolicy: {}   # only members reach port 2380, see docs/operate/security.md
