apiVersion: metastore.io/v1alpha1
kind: MetaStoreCluster
metadata:
  creationTimestamp: "2026-11-27T22:27:47Z"
  generation: 1
  name: x
  namespace: t-w7xkd
  resourceVersion: "230"
  uid: 3e33800f-b9c2-4138-a02a-279196e6248d
spec:
  engine: Memory
  replicas: 3
  storage:
    size: 1Gi
    storageClassName: grows
status:
  observedGeneration: -1
