{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "metastore.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "metastore.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "metastore.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
  - ports:
    - port: metrics
    {{- with .Values.networkPolicy.metricsFrom }}
    from:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  - ports:
    - port: health
  egress:
  # DNS. OpenShift's DNS pods listen on port 5353, and NetworkPolicies match the pod's port.
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
    - {port: 5353, protocol: UDP}
    - {port: 5353, protocol: TCP}
  # The API server, which cannot be matched by a selector.
  - ports:
    - port: 443
    - port: 6443
  # Archiver pods, which report their progress.
  - ports:
    - port: 2381
    to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: metastore-operator
          app.kubernetes.io/component: archiver
  # Members.
  - ports:
    - port: 2379
    to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: metastore-operator
{{- end }}
