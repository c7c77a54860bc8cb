# Values for the vcluster chart: a virtual cluster that uses the keyspace from vcluster.yaml.
# Create that keyspace first, and install the chart in its namespace, vcluster.
controlPlane:
  backingStore:
    etcd:
      external:
        enabled: true
        # status.endpoints of the MetaStoreKeyspace
        endpoint: https://vcluster-vcluster-6eq36nxmgbz6i3iw.tenants-keyspaces.default.svc:2379
        tls:
          caFile: /store/ca.crt
          certFile: /store/tls.crt
          keyFile: /store/tls.key
  statefulSet:
    persistence:
      addVolumes:
      - name: store
        secret:
          secretName: vcluster-keyspace
          items:   # not ca.key, which can issue client certificates for the keyspace
          - {key: ca.crt, path: ca.crt}
          - {key: tls.crt, path: tls.crt}
          - {key: tls.key, path: tls.key}
      addVolumeMounts:
      - name: store
        mountPath: /store
        readOnly: true
