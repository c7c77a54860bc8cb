---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    app.kubernetes.io/part-of: metastore
  name: one
  namespace: apps
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MetaStoreCluster
    name: one
    uid: 5d0a7c1e-0000-4000-8000-000000000001
spec:
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  selector:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/name: metastore
status:
  loadBalancer: {}
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    app.kubernetes.io/part-of: metastore
  name: one-peers
  namespace: apps
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MetaStoreCluster
    name: one
    uid: 5d0a7c1e-0000-4000-8000-000000000001
spec:
  clusterIP: None
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  - name: peer
    port: 2380
    protocol: TCP
    targetPort: peer
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
status:
  loadBalancer: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    app.kubernetes.io/part-of: metastore
  name: one
  namespace: apps
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MetaStoreCluster
    name: one
    uid: 5d0a7c1e-0000-4000-8000-000000000001
spec:
  minAvailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/component: member
      app.kubernetes.io/instance: one
      app.kubernetes.io/name: metastore
  unhealthyPodEvictionPolicy: AlwaysAllow
status:
  currentHealthy: 0
  desiredHealthy: 0
  disruptionsAllowed: 0
  expectedPods: 0
---
apiVersion: v1
data:
  one-0.yaml: |
    adaptive-block-cache: true
    advertise-client-urls: http://one-0.one-peers.apps.svc:2379
    data-dir: /var/lib/metastore/data
    initial-advertise-peer-urls: http://one-0.one-peers.apps.svc:2380
    initial-cluster: one-0=http://one-0.one-peers.apps.svc:2380
    initial-cluster-state: new
    initial-cluster-token: 5d0a7c1e-0000-4000-8000-000000000001
    listen-client-urls: http://0.0.0.0:2379
    listen-peer-urls: http://0.0.0.0:2380
    name: one-0
    quota-backend-bytes: 357564416
    rocksdb-block-cache-bytes: 268435456
    rocksdb-bloom-bits-per-key: 10
    rocksdb-bytes-per-sync: 1048576
    rocksdb-compression: lz4
    rocksdb-level0-file-num-compaction-trigger: 4
    rocksdb-level0-slowdown-writes-trigger: 20
    rocksdb-level0-stop-writes-trigger: 36
    rocksdb-max-background-jobs: 2
    rocksdb-max-open-files: 1024
    rocksdb-max-write-buffer-number: 4
    rocksdb-write-buffer-bytes: 33554432
    storage-engine: rocksdb
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    app.kubernetes.io/part-of: metastore
  name: one-members
  namespace: apps
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MetaStoreCluster
    name: one
    uid: 5d0a7c1e-0000-4000-8000-000000000001
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: one
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    app.kubernetes.io/part-of: metastore
  name: one
  namespace: apps
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: MetaStoreCluster
    name: one
    uid: 5d0a7c1e-0000-4000-8000-000000000001
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: member
      app.kubernetes.io/instance: one
      app.kubernetes.io/name: metastore
  serviceName: one-peers
  template:
    metadata:
      annotations:
        metastore.io/config-hash: 1fc4839196922fdc
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: one
        app.kubernetes.io/managed-by: metastore-operator
        app.kubernetes.io/name: metastore
        app.kubernetes.io/part-of: metastore
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: member
                  app.kubernetes.io/instance: one
                  app.kubernetes.io/name: metastore
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - command:
        - /metastore
        - --config-file=/etc/metastore/members/$(POD_NAME).yaml
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        image: metastore.io/metastore:1.2.3
        lifecycle:
          preStop:
            sleep:
              seconds: 2
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: client
            scheme: HTTP
          periodSeconds: 10
          successThreshold: 1
          timeoutSeconds: 5
        name: metastore
        ports:
        - containerPort: 2379
          name: client
          protocol: TCP
        - containerPort: 2380
          name: peer
          protocol: TCP
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /readyz
            port: client
            scheme: HTTP
          periodSeconds: 2
          successThreshold: 1
          timeoutSeconds: 3
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: true
        startupProbe:
          failureThreshold: 600
          httpGet:
            path: /livez
            port: client
            scheme: HTTP
          periodSeconds: 1
          successThreshold: 1
          timeoutSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/metastore
          name: data
        - mountPath: /etc/metastore/members
          name: members
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: member
            app.kubernetes.io/instance: one
            app.kubernetes.io/name: metastore
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: member
            app.kubernetes.io/instance: one
            app.kubernetes.io/name: metastore
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: one-members
        name: members
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
        metastore.io/cluster-token: 5d0a7c1e-0000-4000-8000-000000000001
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: one
        app.kubernetes.io/managed-by: metastore-operator
        app.kubernetes.io/name: metastore
        app.kubernetes.io/part-of: metastore
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Gi
      volumeMode: Filesystem
    status: {}
status:
  availableReplicas: 0
  replicas: 0
