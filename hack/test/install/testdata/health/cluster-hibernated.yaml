apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  creationTimestamp: "2026-11-27T22:27:47Z"
  generation: 6
  name: x
  namespace: t-w7xkd
  resourceVersion: "495"
  uid: 3e33800f-b9c2-4138-a02a-279196e6248d
spec:
  engine: Memory
  hibernated: true
  image: registry.test/metastore:1
  replicas: 3
  server:
    snapshotCount: 5000
  storage:
    size: 1Gi
    storageClassName: grows
status:
  clusterID: c1
  conditions:
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: the cluster sleeps
    observedGeneration: 6
    reason: Hibernated
    status: "False"
    type: Available
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: the membership is not known
    observedGeneration: 6
    reason: MembersUnknown
    status: Unknown
    type: AllMembersReady
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: every pod is of the newest revision
    observedGeneration: 6
    reason: UpToDate
    status: "True"
    type: UpToDate
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: the spec can be carried out
    observedGeneration: 6
    reason: Valid
    status: "True"
    type: ConfigValid
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: the alarms are not known
    observedGeneration: 6
    reason: MembersUnknown
    status: Unknown
    type: StorageHealthy
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: the cluster sleeps; its volumes are kept
    observedGeneration: 6
    reason: Hibernated
    status: "False"
    type: Ready
  effectiveTuning:
    quotaBackendBytes: 536870912
  image: registry.test/metastore:1
  observedGeneration: 6
  readyReplicas: 0
  replicas: 0
  selector: app.kubernetes.io/component=member,app.kubernetes.io/instance=x,app.kubernetes.io/name=metastore
  version: 1.4.0
