# A keyspace for a k3s cluster. Configure its control plane with k3s_config.yaml.
# Requires the cluster "tenants" from keyspace.yaml in the default namespace, and nodes.yaml.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  name: k3s
  namespace: default
spec:
  clusterRef:
    name: tenants
