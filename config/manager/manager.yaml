apiVersion: apps/v1
kind: Deployment
metadata:
  name: metastore-operator
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
spec:
  # Leader election keeps one replica active; the standby takes over within seconds.
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore
  template:
    metadata:
      labels:
        app.kubernetes.io/name: metastore-operator
        app.kubernetes.io/instance: metastore
    spec:
      serviceAccountName: metastore-operator
      terminationGracePeriodSeconds: 15
      securityContext:
        # No runAsUser: the image sets the user, and OpenShift assigns a UID from the namespace's range.
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: metastore-operator
                  app.kubernetes.io/instance: metastore
      containers:
      - name: operator
        image: metastore.io/metastore-operator:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - /metastore-operator
        args:
        - --leader-elect
        - --server-image=metastore.io/metastore:0.5.0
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
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
          limits:
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
