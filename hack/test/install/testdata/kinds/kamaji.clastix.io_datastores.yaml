# The part of Kamaji's DataStore that config/samples uses, after
# api/v1alpha1/datastore_types.go of github.com/clastix/kamaji, commit
# 0ca0dac2295a70463e1c1f3d6cd09c2ee76f902e (Apache-2.0).
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: datastores.kamaji.clastix.io
spec:
  group: kamaji.clastix.io
  names: {kind: DataStore, listKind: DataStoreList, plural: datastores, singular: datastore}
  scope: Cluster
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            type: object
            required: [driver, endpoints, tlsConfig]
            properties:
              driver: {type: string, enum: [etcd, MySQL, PostgreSQL, NATS]}
              endpoints:
                type: array
                minItems: 1
                items: {type: string, maxLength: 256}
              tlsConfig:
                type: object
                required: [certificateAuthority, clientCertificate]
                properties:
                  certificateAuthority: &pair
                    type: object
                    required: [certificate, privateKey]
                    properties:
                      certificate: &content
                        type: object
                        required: [secretReference]
                        properties:
                          secretReference:
                            type: object
                            required: [keyPath]
                            properties:
                              namespace: {type: string}
                              name: {type: string}
                              keyPath: {type: string, minLength: 1}
                      privateKey: *content
                  clientCertificate: *pair
