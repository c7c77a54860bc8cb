apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  generation: 1
  name: x
  namespace: team
spec:
  clusterRef: {name: store}
status:
  conditions:
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: Anyone who can reach the members can use the keyspace
    observedGeneration: 1
    reason: NoTLS
    status: "False"
    type: Isolated
  - lastTransitionTime: "2026-11-27T22:00:00Z"
    message: Clients can connect to the keyspace with Secret x-keyspace
    observedGeneration: 1
    reason: Serving
    status: "True"
    type: Ready
  observedGeneration: 1
