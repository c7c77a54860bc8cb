apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "metastore.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "metastore.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "metastore.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- /* The chart's own labels win, because the selectors need them. */}}
        {{- merge (include "metastore.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "metastore.name" . }}
      terminationGracePeriodSeconds: 15
      securityContext:
        # No runAsUser: the image sets the user, and OpenShift assigns a UID from the namespace's range.
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "metastore.selectorLabels" . | nindent 18 }}
        {{- with .Values.architectures }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: kubernetes.io/arch
                operator: In
                values:
                {{- toYaml . | nindent 16 }}
        {{- end }}
        {{- end }}
      containers:
      - name: operator
        image: {{ include "metastore.image" (dict "image" .Values.image "appVersion" .Chart.AppVersion) }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        command:
        - /metastore-operator
        args:
        - --leader-elect
        - --server-image={{ include "metastore.image" (dict "image" .Values.serverImage "appVersion" .Chart.AppVersion) }}
        {{- with .Values.watchNamespace }}
        - --namespace={{ . }}
        - --leader-election-id={{ include "metastore.lease" $ }}
        {{- end }}
        {{- with .Values.architectures }}
        - --architectures={{ join "," . }}
        {{- end }}
        {{- with .Values.clusterDomain }}
        - --cluster-domain={{ . }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        ports:
        - name: metrics
          containerPort: 8080
        - name: health
          containerPort: 8081
        livenessProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 20
          failureThreshold: 3
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 5
        {{- with .Values.resources }}
        resources:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
