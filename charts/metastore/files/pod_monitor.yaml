# Scrapes the members of all clusters. Members with client TLS serve metrics over
# plain HTTP on the health port; the others serve them on the client port.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: metastore-operator-members
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: metastore
      app.kubernetes.io/managed-by: metastore-operator
  podMetricsEndpoints:
  - port: health
    relabelings:
    - targetLabel: job
      replacement: metastore
    - targetLabel: cluster
      sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
  - port: client
    relabelings:
    - action: keep
      sourceLabels: [__meta_kubernetes_pod_annotation_metastore_io_tls_modes]
      regex: (client-Disabled[.].*)?
    - targetLabel: job
      replacement: metastore
    - targetLabel: cluster
      sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
