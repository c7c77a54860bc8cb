# Permissions for leader election, in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: metastore-operator-leader-election
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [metastore-operator.metastore.io]
  verbs: [get, update]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [create, patch]
