---
# The template of the volumes that `cluster.sh volumes` creates. Each is used once.
apiVersion: v1
kind: PersistentVolume
metadata: {name: NODE-ready-INDEX}
spec:
  storageClassName: standard
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /opt/local-path-provisioner/ready-INDEX, type: Directory}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [NODE]}]
