# Monitoring for the operator and the members. Requires the Prometheus Operator's
# CRDs, and Grafana's sidecar for the dashboard:
#   kubectl apply --server-side -k config/monitoring
namespace: metastore-system
resources:
- service_monitor.yaml
- pod_monitor.yaml
- prometheus_rule.yaml
configMapGenerator:
- name: metastore-operator-dashboard
  files:
  - metastore.json=dashboard.json
  options:
    disableNameSuffixHash: true
    labels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore
      grafana_dashboard: "1"
