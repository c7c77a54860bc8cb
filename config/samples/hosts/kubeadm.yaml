# A keyspace for a kubeadm cluster. Configure its control plane with kubeadm_config.yaml.
# Requires the cluster "tenants" from keyspace.yaml in the default namespace, and nodes.yaml.
apiVersion: metastore.io/v1alpha1
kind: MetaStoreKeyspace
metadata:
  name: kubeadm
  namespace: default
spec:
  clusterRef:
    name: tenants
