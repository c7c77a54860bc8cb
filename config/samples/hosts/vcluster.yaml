# A namespace and a keyspace for a vcluster. Install the vcluster with vcluster_values.yaml.
# Requires the cluster "tenants" from keyspace.yaml, which must allow this namespace.
#
# A vcluster can read all Secrets in its namespace, so create a separate namespace for each.
apiVersion: v1
kind: Namespace
metadata:
  name: vcluster
---
apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  name: vcluster
  namespace: vcluster
spec:
  clusterRef:
    namespace: default
    name: tenants
