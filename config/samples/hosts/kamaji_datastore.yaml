# A Kamaji DataStore for the keyspace from kamaji.yaml. A TenantControlPlane selects it with spec.dataStore: kamaji.
# Requires Kamaji, and the keyspace must be Ready.
#
# TenantControlPlanes that share a DataStore can read each other's data, so create a keyspace and
# a DataStore for each tenant. DataStores are cluster-scoped, so their names must be unique.
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  name: kamaji
spec:
  driver: etcd
  endpoints:   # status.endpoints of the MetaStoreKeyspace, without https://
  - default-kamaji-5vhyurb2cc3ckz7g.tenants-keyspaces.default.svc:2379
  tlsConfig:
    certificateAuthority:   # signs a certificate for each control plane
      certificate:
        secretReference: {namespace: default, name: kamaji-keyspace, keyPath: ca.crt}
      privateKey:
        secretReference: {namespace: default, name: kamaji-keyspace, keyPath: ca.key}
    clientCertificate:
      certificate:
        secretReference: {namespace: default, name: kamaji-keyspace, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: default, name: kamaji-keyspace, keyPath: tls.key}
