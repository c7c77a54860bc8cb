# Extends the built-in view and edit roles to MetaStore's custom resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: metastore-operator-view
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [metastore.io]
  resources: [metastoreclusters, metastoreclusters/status, metastoreclusters/scale, metastorebackups, metastorebackups/status, metastorebackupschedules, metastorebackupschedules/status, metastorerestores, metastorerestores/status, metastorekeyspaces, metastorekeyspaces/status]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: metastore-operator-edit
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [metastore.io]
  resources: [metastoreclusters, metastorebackups, metastorebackupschedules, metastorerestores, metastorekeyspaces]
  verbs: [create, update, patch, delete, deletecollection]
- apiGroups: [metastore.io]
  resources: [metastoreclusters/scale]
  verbs: [update, patch]
