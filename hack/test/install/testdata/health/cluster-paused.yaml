apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  creationTimestamp: "2026-11-27T22:27:47Z"
  generation: 5
  name: x
  namespace: t-w7xkd
  resourceVersion: "466"
  uid: 3e33800f-b9c2-4138-a02a-279196e6248d
spec:
  engine: Memory
  image: registry.test/metastore:1
  paused: true
  replicas: 3
  server:
    snapshotCount: 5000
  storage:
    size: 1Gi
    storageClassName: grows
status:
  clusterID: c1
  conditions:
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: a majority of the voters answers
    observedGeneration: 5
    reason: QuorumServes
    status: "True"
    type: Available
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: 3 of 3 members are ready voters
    observedGeneration: 5
    reason: AllMembersReady
    status: "True"
    type: AllMembersReady
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: every pod is of the newest revision
    observedGeneration: 5
    reason: UpToDate
    status: "True"
    type: UpToDate
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: the spec can be carried out
    observedGeneration: 5
    reason: Valid
    status: "True"
    type: ConfigValid
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: no alarm stands and no volume is full
    observedGeneration: 5
    reason: NoAlarms
    status: "True"
    type: StorageHealthy
  - lastTransitionTime: "2026-11-27T22:27:51Z"
    message: the cluster is paused; nothing is changed
    observedGeneration: 5
    reason: Paused
    status: "True"
    type: Ready
  effectiveTuning:
    quotaBackendBytes: 536870912
  image: registry.test/metastore:1
  leader: x-1
  members:
  - appliedIndex: 10
    health: "True"
    id: "11"
    name: x-0
    node: node-1
    pod: x-0
    ready: true
    revision: x-6847c9b8c9
    role: Follower
    version: 1.4.0
  - appliedIndex: 10
    health: "True"
    id: "12"
    name: x-1
    node: node-1
    pod: x-1
    ready: true
    revision: x-6847c9b8c9
    role: Leader
    version: 1.4.0
  - appliedIndex: 10
    health: "True"
    id: "13"
    name: x-2
    node: node-1
    pod: x-2
    ready: true
    revision: x-6847c9b8c9
    role: Follower
    version: 1.4.0
  observedGeneration: 5
  readyReplicas: 3
  replicas: 3
  selector: app.kubernetes.io/component=member,app.kubernetes.io/instance=x,app.kubernetes.io/name=metastore
  version: 1.4.0
