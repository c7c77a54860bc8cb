apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  creationTimestamp: "2026-11-27T22:27:47Z"
  generation: 3
  name: x
  namespace: t-w7xkd
  resourceVersion: "434"
  uid: 3e33800f-b9c2-4138-a02a-279196e6248d
spec:
  engine: Memory
  image: registry.test/metastore:missing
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
    observedGeneration: 3
    reason: QuorumServes
    status: "True"
    type: Available
  - lastTransitionTime: "2026-11-27T22:27:50Z"
    message: 2 of 3 members are ready voters
    observedGeneration: 3
    reason: MembersMissing
    status: "False"
    type: AllMembersReady
  - lastTransitionTime: "2026-11-27T22:27:50Z"
    message: 2 of 3 pods are of an older revision
    observedGeneration: 3
    reason: PodsOutdated
    status: "False"
    type: UpToDate
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: the spec can be carried out
    observedGeneration: 3
    reason: Valid
    status: "True"
    type: ConfigValid
  - lastTransitionTime: "2026-11-27T22:27:48Z"
    message: no alarm stands and no volume is full
    observedGeneration: 3
    reason: NoAlarms
    status: "True"
    type: StorageHealthy
  - lastTransitionTime: "2026-11-27T22:27:50Z"
    message: 'member 2 has the new revision and is not running: ImagePullBackOff;
      the next waits for it'
    observedGeneration: 3
    reason: MemberStarting
    status: "False"
    type: Ready
  - lastTransitionTime: "2026-11-27T22:27:50Z"
    message: pod x-2 cannot get its image registry.test/metastore:missing; name one
      that exists in spec.version or spec.image, or give access to it (spec.podTemplate.spec.imagePullSecrets)
    observedGeneration: 3
    reason: PodRefused
    status: "True"
    type: Stalled
  effectiveTuning:
    quotaBackendBytes: 536870912
  image: registry.test/metastore:missing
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
  - health: "False"
    id: "13"
    name: x-2
    node: node-1
    pod: x-2
    ready: false
    revision: x-574d589856
    role: Unknown
  observedGeneration: 3
  operation:
    deadline: "2026-11-27T22:32:50Z"
    member: x-2
    reason: 'member 2 has the new revision and is not running: ImagePullBackOff; the
      next waits for it'
    startedAt: "2026-11-27T22:27:50Z"
    step: MemberStarting
    type: Roll
  readyReplicas: 2
  replicas: 3
  selector: app.kubernetes.io/component=member,app.kubernetes.io/instance=x,app.kubernetes.io/name=metastore
  version: 1.4.0
