# A keyspace for Kamaji. The matching DataStore is in kamaji_datastore.yaml.
# Requires the cluster "tenants" from keyspace.yaml in the default namespace.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  name: kamaji
  namespace: default
spec:
  clusterRef:
    name: tenants
