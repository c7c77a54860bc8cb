apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: metastore-operator
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore
  endpoints:
  # The namespace and cluster labels must identify the MetaStoreCluster, not the operator.
  - port: metrics
    honorLabels: true
