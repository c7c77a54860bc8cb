# Operator image: REGISTRY/REPOSITORY:TAG, with @DIGEST if a digest is set.
image:
  registry: metastore.io
  repository: metastore-operator
  # Defaults to the chart's appVersion.
  tag: ""
  # sha256:..., in addition to or instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Default server image, for MetaStoreClusters that do not set one. A cluster keeps
# the image that it was created with, so a change here affects only new clusters.
serverImage:
  registry: metastore.io
  repository: metastore
  tag: ""
  digest: ""

# CPU architectures that both images support (amd64, arm64). Operator and member pods
# are scheduled only on matching nodes. If empty, the operator can run on any node, and
# the members of new clusters run on nodes with the operator's own architecture.
architectures: []

# Number of operator replicas. Leader election keeps one active, and a standby takes
# over within seconds. More than one replica also creates a PodDisruptionBudget.
replicas: 2

# Namespace to watch; empty watches all namespaces. If set, the operator gets its
# permissions from a Role in that namespace.
watchNamespace: ""

# With watchNamespace: also let the operator read nodes, PersistentVolumes and
# StorageClasses, which are cluster-scoped. If false, it cannot detect lost nodes or volumes.
clusterReads: true

# DNS domain of the Kubernetes cluster, used in the members' certificates.
# If empty, it is detected from the operator's pod.
clusterDomain: ""

# Extend the built-in view and edit roles to MetaStore's custom resources.
userRoles: true

crds:
  # Install and upgrade the CRDs with the chart; helm uninstall keeps them.
  # Set to false if the CRDs are managed separately.
  install: true

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 512Mi

nodeSelector: {}
tolerations: []
# If empty, operator pods prefer separate nodes, restricted to the architectures above.
affinity: {}
priorityClassName: ""

# Additional command-line flags for the operator.
extraArgs: []

# These options require the Prometheus Operator's CRDs (monitoring.coreos.com/v1).
monitoring:
  # Create a ServiceMonitor for the operator and a PodMonitor for the members.
  monitors: false
  # Create a PrometheusRule with the alerts.
  rules: false
  # Labels that your Prometheus uses to select monitors and rules.
  labels: {}
  # If Prometheus restricts monitors and rules to their own namespace, as on OpenShift, list the
  # namespaces of your clusters: each gets a PodMonitor and alerts. If empty, one set covers all.
  namespaces: []
  # Create a dashboard ConfigMap for Grafana's sidecar.
  dashboard: false

# NetworkPolicy for the operator's ingress and egress. It does not apply to clusters.
networkPolicy:
  enabled: false
  # NetworkPolicyPeers that may scrape the metrics; empty allows all.
  metricsFrom: []
