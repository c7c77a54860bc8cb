{{- if .Values.monitoring.monitors }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "metastore.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "metastore.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "metastore.selectorLabels" . | nindent 6 }}
  endpoints:
  # The namespace and cluster labels must identify the MetaStoreCluster, not the operator.
  - port: metrics
    honorLabels: true
{{- range .Values.monitoring.namespaces | default (list .Release.Namespace) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "metastore.name" $ }}-members
  namespace: {{ . }}
  labels:
    {{- include "metastore.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- if not $.Values.monitoring.namespaces }}
  namespaceSelector:
    {{- with $.Values.watchNamespace }}
    matchNames: [{{ . }}]
    {{- else }}
    any: true
    {{- end }}
  {{- end }}
{{ omit ($.Files.Get "files/pod_monitor.yaml" | fromYaml).spec "namespaceSelector" | toYaml | indent 2 }}
{{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- range prepend (.Values.monitoring.namespaces | default list) .Release.Namespace | uniq }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "metastore.name" $ }}
  namespace: {{ . }}
  labels:
    {{- include "metastore.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
{{ ($.Files.Get "files/prometheus_rule.yaml" | fromYaml).spec | toYaml | indent 2 }}
{{- end }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "metastore.name" . }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "metastore.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  metastore.json: |
{{ .Files.Get "files/dashboard.json" | indent 4 }}
{{- end }}
