# The operator's image: REGISTRY/REPOSITORY:TAG, or @DIGEST where one is given.
image:
  registry: metastore.io
  repository: metastore-operator
  # Empty is the chart's appVersion.
  tag: ""
  # sha256:..., beside or instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The image of members whose MetaStoreCluster names none. A cluster keeps the one
# that it began with: another value here is for new clusters.
serverImage:
  registry: metastore.io
  repository: metastore
  tag: ""
  digest: ""

# One operator acts at a time, by its lease; a second one takes over within
# seconds. With more than one there is a PodDisruptionBudget, too.
replicas: 2

# The namespace to look after; empty is all of them. With a namespace, the
# operator's rights are a Role in it.
watchNamespace: ""

# With watchNamespace: may the operator read nodes, volumes and storage classes,
# which have no namespace? Without, it does not know of lost nodes and volumes.
clusterReads: true

# Lets those who may view or edit a namespace do so with its clusters.
userRoles: true

crds:
  # Custom resource definitions come and are upgraded with the chart; helm
  # uninstall leaves them. Turn it off where somebody else installs them.
  install: true

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

nodeSelector: {}
tolerations: []
# Empty has operators prefer different nodes.
affinity: {}
priorityClassName: ""

# Further flags of the operator.
extraArgs: []

# These need the kinds of the Prometheus operator (monitoring.coreos.com/v1).
monitoring:
  # A ServiceMonitor of the operator and a PodMonitor of the members.
  monitors: false
  # Alerts (PrometheusRule).
  rules: false
  # Labels that your Prometheus selects monitors and rules by.
  labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard: false

# Who may reach the operator, and whom it may reach. Clusters have none of it.
networkPolicy:
  enabled: false
  # Who may read metrics (NetworkPolicyPeers); empty is everybody.
  metricsFrom: []
