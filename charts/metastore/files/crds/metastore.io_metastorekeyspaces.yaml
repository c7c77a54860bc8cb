---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: metastorekeyspaces.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - all
    kind: MetaStoreKeyspace
    listKind: MetaStoreKeyspaceList
    plural: metastorekeyspaces
    shortNames:
    - msk
    singular: metastorekeyspace
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.sizeBytes
      name: Bytes
      type: integer
    - jsonPath: .status.quotaBytes
      name: Quota
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: The current state, and the next step
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          MetaStoreKeyspace is an isolated key-value store in a MetaStoreCluster. To clients it is a separate etcd,
          with its own endpoint, limits and certificates.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: MetaStoreKeyspaceSpec is the desired state. The operator
              never modifies it.
            properties:
              bootstrap:
                description: Bootstrap specifies the keyspace's initial data. If unset,
                  it starts empty. Immutable.
                properties:
                  restore:
                    description: |-
                      Restore is the name of a MetaStoreRestore with mode Keyspace in the same namespace, which must
                      reference this keyspace. The Secret is created once the restore is complete. If the cluster has
                      retained data under this name, that data is kept and nothing is restored.
                    maxLength: 50
                    minLength: 1
                    type: string
                required:
                - restore
                type: object
              clusterRef:
                description: ClusterRef is the MetaStoreCluster that hosts the keyspace.
                  Immutable.
                properties:
                  name:
                    description: Name of the MetaStoreCluster.
                    maxLength: 50
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the MetaStoreCluster. Defaults to this object's namespace. The cluster must allow this
                      object's namespace in spec.keyspaces.allowedNamespaces.
                    maxLength: 63
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - messageExpression: '''clusterRef.name is %s and cannot be changed
                    to %s; create another keyspace and copy the data''.format([oldSelf.name,
                    self.name])'
                  rule: self == oldSelf
              deletionBackup:
                description: DeletionBackup configures the final backup. Required
                  with deletionPolicy BackupThenDelete.
                properties:
                  activeDeadlineSeconds:
                    description: |-
                      ActiveDeadlineSeconds is the time from creation after which an unfinished backup fails. Defaults to
                      3600.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''activeDeadlineSeconds is %s; must be between
                        10 and 604800''.format([self])'
                      rule: self >= 10 && self <= 604800
                  backoffLimit:
                    description: BackoffLimit is the number of retries after transient
                      failures. Defaults to 3.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''backoffLimit is %s; must be between 0
                        and 20''.format([self])'
                      rule: self >= 0 && self <= 20
                  compression:
                    description: Compression of the artifact. Defaults to Zstd.
                    enum:
                    - Zstd
                    - None
                    type: string
                  destination:
                    description: |-
                      BackupDestination is where backups are stored: a PVC or an object store. Each backup has its own
                      directory, NAMESPACE/CLUSTER/BACKUP/ID, so clusters can share a destination. For a keyspace backup, the
                      name of the MetaStoreKeyspace replaces CLUSTER.
                    properties:
                      azureBlob:
                        description: AzureBlob stores backups in Azure Blob Storage.
                        properties:
                          account:
                            description: Account is the name of the storage account.
                            maxLength: 24
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''account is %s; must be 3 to 24
                                lower-case letters and digits''.format([self])'
                              rule: self.matches('^[a-z0-9]{3,}$')
                          caSecretRef:
                            description: CASecretRef references a Secret whose ca.crt
                              is trusted in addition to the public CAs.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          container:
                            description: Container is the name of an existing container.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''container is %s; must be 3 to
                                63 lower-case letters, digits and single dashes''.format([self])'
                              rule: self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                          credentialsSecretRef:
                            description: |-
                              CredentialsSecretRef references a Secret with one of: account-key; sas-token; or tenant-id, client-id
                              and client-secret.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: Endpoint is the URL of the account's Blob
                              service. Defaults to https://ACCOUNT.blob.core.windows.net.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint is not valid; must be a URL without
                                a query, such as https://ACCOUNT.blob.core.usgovcloudapi.net
                              rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9]*)?$')
                          prefix:
                            description: Prefix is the directory for backups within
                              the container. Defaults to the root.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''prefix is %s; must be a relative
                                path of letters, digits, dots, dashes and underscores,
                                such as backups/store''.format([self])'
                              rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          proxy:
                            description: Proxy is the proxy through which Jobs and
                              the archiver reach Azure.
                            properties:
                              noProxy:
                                description: |-
                                  NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
                                  .svc always do.
                                maxLength: 4096
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''proxy.noProxy is %s; must
                                    be a list such as .example.org,10.0.0.0/8''.format([self])'
                                  rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                              url:
                                description: URL of the proxy, such as http://proxy.example.org:3128.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - message: proxy.url is not valid; must be a URL such
                                    as http://proxy.example.org:3128; use urlSecretRef
                                    for a URL with credentials
                                  rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                              urlSecretRef:
                                description: |-
                                  URLSecretRef references a Secret with the URL under the key proxy-url, for a proxy with credentials:
                                  http://USER:PASSWORD@HOST:PORT.
                                properties:
                                  name:
                                    description: Name of the Secret.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - messageExpression: '''proxy has %s; must have exactly
                                one of url and urlSecretRef''.format([has(self.url)
                                ? ''url and urlSecretRef'' : ''neither''])'
                              rule: has(self.url) != has(self.urlSecretRef)
                          workloadIdentity:
                            description: WorkloadIdentity authenticates with Microsoft
                              Entra Workload ID.
                            properties:
                              serviceAccountName:
                                description: ServiceAccountName is the Kubernetes
                                  service account that is bound to the identity.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - serviceAccountName
                            type: object
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: azureBlob must have exactly one of credentialsSecretRef
                            and workloadIdentity
                          rule: has(self.credentialsSecretRef) != has(self.workloadIdentity)
                        - fieldPath: .caSecretRef
                          message: caSecretRef is set; it requires credentialsSecretRef
                          rule: '!has(self.workloadIdentity) || !has(self.caSecretRef)'
                        - fieldPath: .endpoint
                          message: endpoint is not an https URL of Azure Blob Storage;
                            any other requires credentialsSecretRef
                          rule: '!has(self.workloadIdentity) || !has(self.endpoint)
                            || self.endpoint.matches(''^https://[a-z0-9.-]+[.]blob[.](core[.](windows[.]net|usgovcloudapi[.]net|chinacloudapi[.]cn)|storage[.]azure[.]net)/?$'')'
                      gcs:
                        description: GCS stores backups in Google Cloud Storage.
                        properties:
                          bucket:
                            description: Bucket is the name of an existing bucket.
                            maxLength: 222
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''bucket is %s; must be at least
                                3 lower-case letters, digits, dots, dashes and underscores''.format([self])'
                              rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                          caSecretRef:
                            description: CASecretRef references a Secret whose ca.crt
                              is trusted in addition to the public CAs.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: CredentialsSecretRef references a Secret
                              with a service account key under service-account.json.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: Endpoint is the URL of the service. Defaults
                              to https://storage.googleapis.com.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint is not valid; must be a URL without
                                a path, such as https://storage.europe-west3.rep.googleapis.com
                              rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                          prefix:
                            description: Prefix is the directory for backups within
                              the bucket. Defaults to the root.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''prefix is %s; must be a relative
                                path of letters, digits, dots, dashes and underscores,
                                such as backups/store''.format([self])'
                              rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          proxy:
                            description: Proxy is the proxy through which Jobs and
                              the archiver reach Google Cloud.
                            properties:
                              noProxy:
                                description: |-
                                  NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
                                  .svc always do.
                                maxLength: 4096
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''proxy.noProxy is %s; must
                                    be a list such as .example.org,10.0.0.0/8''.format([self])'
                                  rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                              url:
                                description: URL of the proxy, such as http://proxy.example.org:3128.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - message: proxy.url is not valid; must be a URL such
                                    as http://proxy.example.org:3128; use urlSecretRef
                                    for a URL with credentials
                                  rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                              urlSecretRef:
                                description: |-
                                  URLSecretRef references a Secret with the URL under the key proxy-url, for a proxy with credentials:
                                  http://USER:PASSWORD@HOST:PORT.
                                properties:
                                  name:
                                    description: Name of the Secret.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - messageExpression: '''proxy has %s; must have exactly
                                one of url and urlSecretRef''.format([has(self.url)
                                ? ''url and urlSecretRef'' : ''neither''])'
                              rule: has(self.url) != has(self.urlSecretRef)
                          workloadIdentity:
                            description: WorkloadIdentity authenticates with Workload
                              Identity Federation for GKE.
                            properties:
                              serviceAccountName:
                                description: ServiceAccountName is the Kubernetes
                                  service account that is bound to the identity.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - serviceAccountName
                            type: object
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: gcs must have exactly one of credentialsSecretRef
                            and workloadIdentity
                          rule: has(self.credentialsSecretRef) != has(self.workloadIdentity)
                        - fieldPath: .caSecretRef
                          message: caSecretRef is set; it requires credentialsSecretRef
                          rule: '!has(self.workloadIdentity) || !has(self.caSecretRef)'
                        - fieldPath: .endpoint
                          message: endpoint is not an https URL of Google Cloud Storage;
                            any other requires credentialsSecretRef
                          rule: '!has(self.workloadIdentity) || !has(self.endpoint)
                            || self.endpoint.matches(''^https://storage([.][a-z0-9-]+[.]rep|-[a-z0-9]+[.]p)?[.]googleapis[.]com/?$'')'
                      objectStore:
                        description: ObjectStore stores backups in an S3-compatible
                          bucket.
                        properties:
                          addressingStyle:
                            description: |-
                              AddressingStyle selects path-style (Path) or virtual-hosted-style (Virtual) requests. Auto (default)
                              chooses based on the endpoint.
                            enum:
                            - Auto
                            - Path
                            - Virtual
                            type: string
                          bucket:
                            description: Bucket is the name of an existing bucket.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''bucket is %s; must be 3 to 63
                                lower-case letters, digits, dots and dashes''.format([self])'
                              rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                          caSecretRef:
                            description: |-
                              CASecretRef references a Secret whose ca.crt verifies the object store's certificate. Defaults to the
                              public CAs.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: |-
                              CredentialsSecretRef references a Secret with the keys access-key-id, secret-access-key and, for
                              temporary credentials, session-token. If unset, the service account's role is used.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: Endpoint is the URL of the object store.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''endpoint is %s; must be a URL
                                such as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                              rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                          kmsKeyID:
                            description: KMSKeyID is the ID, alias or ARN of the key
                              for aws:kms. If unset, the object store chooses.
                            maxLength: 2048
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''kmsKeyID is %s; must be the ID,
                                alias or ARN of a key, such as alias/backups''.format([self])'
                              rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                          prefix:
                            description: Prefix is the key prefix for backups within
                              the bucket. Defaults to none.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''prefix is %s; must be a relative
                                path of letters, digits, dots, dashes and underscores,
                                such as backups/store''.format([self])'
                              rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          proxy:
                            description: |-
                              Proxy is the proxy through which Jobs and the archiver reach the object store and STS. It is never used
                              for members.
                            properties:
                              noProxy:
                                description: |-
                                  NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
                                  .svc always do.
                                maxLength: 4096
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''proxy.noProxy is %s; must
                                    be a list such as .example.org,10.0.0.0/8''.format([self])'
                                  rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                              url:
                                description: URL of the proxy, such as http://proxy.example.org:3128.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - message: proxy.url is not valid; must be a URL such
                                    as http://proxy.example.org:3128; use urlSecretRef
                                    for a URL with credentials
                                  rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                              urlSecretRef:
                                description: |-
                                  URLSecretRef references a Secret with the URL under the key proxy-url, for a proxy with credentials:
                                  http://USER:PASSWORD@HOST:PORT.
                                properties:
                                  name:
                                    description: Name of the Secret.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - messageExpression: '''proxy has %s; must have exactly
                                one of url and urlSecretRef''.format([has(self.url)
                                ? ''url and urlSecretRef'' : ''neither''])'
                              rule: has(self.url) != has(self.urlSecretRef)
                          region:
                            description: Region of the bucket. Detected automatically
                              if unset.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''region is %s; must consist of
                                letters, digits and dashes, such as eu-central-1''.format([self])'
                              rule: self.matches('^[A-Za-z0-9-]*$')
                          serverSideEncryption:
                            description: |-
                              ServerSideEncryption makes the object store encrypt uploads: AES256 for SSE-S3, or aws:kms for SSE-KMS.
                              Defaults to the bucket's setting.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: |-
                              ServiceAccountName is the service account of the pods that access the bucket. On Amazon EKS, it can
                              have an IAM role for the bucket. Defaults to the one in the cluster's podTemplate, or for a keyspace
                              backup to the namespace's default.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - message: an object store has neither credentialsSecretRef
                            nor serviceAccountName; one of them is required
                          rule: has(self.credentialsSecretRef) || has(self.serviceAccountName)
                        - fieldPath: .kmsKeyID
                          message: kmsKeyID is set; it requires serverSideEncryption
                            aws:kms
                          rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'''
                      pvc:
                        description: PVC stores backups on a volume in the backup's
                          namespace.
                        properties:
                          claimName:
                            description: ClaimName is the name of the PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          create:
                            description: Create creates the PVC if it does not exist.
                              The operator never deletes it.
                            properties:
                              size:
                                anyOf:
                                - type: integer
                                - type: string
                                description: Size of the volume.
                                pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - messageExpression: '''create.size is %s; must be
                                    at least 1Mi''.format([self])'
                                  rule: quantity(string(self)).compareTo(quantity('1Mi'))
                                    >= 0
                              storageClassName:
                                description: StorageClassName of the volume. Defaults
                                  to the default StorageClass.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - size
                            type: object
                          subPath:
                            description: SubPath is the directory for backups within
                              the volume. Defaults to the root.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''subPath is %s; must be a relative
                                path of letters, digits, dots, dashes and underscores,
                                such as backups/store''.format([self])'
                              rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: a destination must have exactly one of pvc, objectStore,
                        azureBlob and gcs
                      rule: '(has(self.pvc) ? 1 : 0) + (has(self.objectStore) ? 1
                        : 0) + (has(self.azureBlob) ? 1 : 0) + (has(self.gcs) ? 1
                        : 0) == 1'
                  encryption:
                    description: Encryption of the artifact. Defaults to none.
                    properties:
                      secretRef:
                        description: |-
                          SecretRef references a Secret with age keys. Backups need its "recipients" entry, with one public key
                          per line. Restores, and backups with verify RestoreTest, need its "identity" entry.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  resources:
                    description: Resources are the requests and limits of the backup
                      container. Defaults to none.
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                          x-kubernetes-int-or-string: true
                        description: Limits are the maximum resources that the container
                          may use.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                          x-kubernetes-int-or-string: true
                        description: Requests are the resources reserved for the container.
                        maxProperties: 16
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .requests
                      messageExpression: '''resources.requests.memory is %s; must
                        be at most resources.limits.memory, which is %s''.format([self.requests[''memory''],
                        self.limits[''memory'']])'
                      rule: '!has(self.limits) || !has(self.requests) || !(''memory''
                        in self.limits) || !(''memory'' in self.requests) || quantity(string(self.requests[''memory''])).compareTo(quantity(string(self.limits[''memory''])))
                        <= 0'
                    - fieldPath: .requests
                      messageExpression: '''resources.requests.cpu is %s; must be
                        at most resources.limits.cpu, which is %s''.format([self.requests[''cpu''],
                        self.limits[''cpu'']])'
                      rule: '!has(self.limits) || !has(self.requests) || !(''cpu''
                        in self.limits) || !(''cpu'' in self.requests) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu''])))
                        <= 0'
                    - fieldPath: .limits
                      messageExpression: '''resources.limits.memory is %s; must be
                        at least 128Mi''.format([self.limits[''memory'']])'
                      rule: '!has(self.limits) || !(''memory'' in self.limits) ||
                        quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                        >= 0'
                  scheduling:
                    description: Scheduling selects the nodes for the backup's Jobs,
                      and for a schedule's archiver.
                    properties:
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: |-
                          NodeSelector restricts the pod to nodes with these labels. It cannot override a label in the cluster's
                          nodeSelector.
                        maxProperties: 64
                        type: object
                      tolerations:
                        description: Tolerations are added to the pod.
                        items:
                          description: |-
                            The pod this Toleration is attached to tolerates any taint that matches
                            the triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: |-
                                Effect indicates the taint effect to match. Empty means match all taint effects.
                                When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                              type: string
                            key:
                              description: |-
                                Key is the taint key that the toleration applies to. Empty means match all taint keys.
                                If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                              type: string
                            operator:
                              description: |-
                                Operator represents a key's relationship to the value.
                                Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal.
                                Exists is equivalent to wildcard for value, so that a pod can
                                tolerate all taints of a particular category.
                                Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                              type: string
                            tolerationSeconds:
                              description: |-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default,
                                it is not set, which means tolerate the taint forever (do not evict). Zero and
                                negative values will be treated as 0 (evict immediately) by the system.
                              format: int64
                              type: integer
                            value:
                              description: |-
                                Value is the taint value the toleration matches to.
                                If the operator is Exists, the value should be empty, otherwise just a regular string.
                              type: string
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  verify:
                    description: |-
                      Verify is how the backup is verified before it is marked complete. Checksum (default) reads the
                      artifact back and compares checksums. RestoreTest also starts a temporary server from it and compares
                      hashes.
                    enum:
                    - Checksum
                    - RestoreTest
                    type: string
                required:
                - destination
                type: object
              deletionPolicy:
                description: |-
                  DeletionPolicy determines what happens to the data when this object is deleted. Retain (default) keeps
                  it for a new object with the same name and namespace. Delete deletes it. BackupThenDelete deletes it
                  after a final backup (see deletionBackup). If that backup fails, deletion is blocked until you delete
                  the failed MetaStoreBackup to retry, or change the policy.
                enum:
                - Retain
                - Delete
                - BackupThenDelete
                type: string
              history:
                description: |-
                  History is how long old revisions are retained, such as 10m or 1h30m. Defaults to the cluster's
                  retention, or 10m if it has no auto-compaction.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - messageExpression: '''history is %s; must be a duration of 1s or
                    more, such as 10m or 1h30m''.format([self])'
                  rule: self.matches('^([0-9]+(h|m|s))+$') && duration(self) >= duration('1s')
              quota:
                anyOf:
                - type: integer
                - type: string
                description: |-
                  Quota is the maximum data size. Above it, puts are rejected until data is deleted or the quota is
                  raised. Defaults to 25% of the cluster's quota.
                pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - messageExpression: '''quota is %s; must be at least 1Mi''.format([self])'
                  rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
              quotaProtection:
                description: |-
                  QuotaProtection overrides the cluster's server.quotaProtection for the keyspace's own quota. It takes
                  effect once the cluster is at feature level 12.
                type: boolean
              replicaOf:
                description: |-
                  ReplicaOf makes the keyspace a replica of etcd or of another keyspace, to move it without downtime. The
                  cluster must set spec.keyspaces.allowReplicas. Removing the field does not promote the replica. A
                  promoted keyspace that has it without promote is Stalled until it is demoted.
                properties:
                  credentialsSecretRef:
                    description: |-
                      CredentialsSecretRef references a Secret with the password and username (default root) of a user of the
                      source that has the root role.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  demote:
                    description: |-
                      Demote allows discardDataAtRevision to make a promoted store a replica again. Copy the value from the
                      Replicating condition. It identifies the store's last promotion, so no older manifest has it.
                    maxLength: 63
                    type: string
                  discardDataAtRevision:
                    description: |-
                      DiscardDataAtRevision allows replacing the store's data, if it is at exactly this revision. Without it,
                      the store must be empty, or have been fenced by the promotion of the source. A promoted store that is not
                      fenced also needs demote.
                    format: int64
                    minimum: 1
                    type: integer
                  endpoints:
                    description: Endpoints are the client URLs of the source. Every
                      member must be able to reach them.
                    items:
                      maxLength: 300
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - messageExpression: '''replicaOf.endpoints has %s; must be URLs
                        such as https://etcd-0.example.org:2379''.format([self.filter(e,
                        !e.matches(''^https?://[^/@ ]+:[0-9]+/?$''))[0]])'
                      rule: self.all(e, e.matches('^https?://[^/@ ]+:[0-9]+/?$'))
                  keyspace:
                    description: |-
                      Keyspace selects one keyspace of a MetaStore cluster, which requires the credentials of its
                      administrator. If unset, the source is what the endpoints serve; a MetaStoreCluster that follows another
                      cluster then follows all of its keyspaces.
                    maxLength: 63
                    type: string
                  promote:
                    description: |-
                      Promote makes the replica accept writes itself, which cannot be undone. Graceful fences the source and
                      loses no write; removing it aborts an unfinished promotion. Force loses the writes that the replica lacks,
                      makes watchers relist, and fences the source if it responds. Detach is like Force, but never writes to the
                      source, so use it to end a rehearsal. No replica is started while this field is set.
                    enum:
                    - Graceful
                    - Force
                    - Detach
                    type: string
                  tlsSecretRef:
                    description: |-
                      TLSSecretRef references a Secret with the source's CA in ca.crt, a client certificate in tls.crt and
                      tls.key, or both.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - endpoints
                type: object
              requestsPerSecond:
                description: RequestsPerSecond is the rate limit per member. Excess
                  requests are delayed. Defaults to 2000.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''requestsPerSecond is %s; must be between 1
                    and 1000000''.format([self])'
                  rule: self >= 1 && self <= 1000000
              secretName:
                description: |-
                  SecretName is the Secret in this namespace with credentials for this keyspace only. Defaults to this
                  object's name followed by -keyspace. Immutable.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - messageExpression: '''secretName is %s; must consist of lower-case
                    letters, digits, hyphens and dots''.format([self])'
                  rule: self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')
              watchers:
                description: Watchers is the maximum number of watchers per member.
                  Defaults to 10000.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''watchers is %s; must be between 1 and 10000000''.format([self])'
                  rule: self >= 1 && self <= 10000000
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .secretName
              messageExpression: '''secretName is %s and cannot be changed to %s:
                clients read the Secret of that name''.format([has(oldSelf.secretName)
                ? oldSelf.secretName : ''not set'', has(self.secretName) ? self.secretName
                : ''unset''])'
              rule: has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName)
                || self.secretName == oldSelf.secretName)
            - fieldPath: .bootstrap
              messageExpression: '''bootstrap %s and cannot be changed; to replace
                the data, create a MetaStoreRestore with confirmKeyspaceName''.format([has(oldSelf.bootstrap)
                ? ''was set'' : ''was not set''])'
              rule: has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap)
                || self.bootstrap == oldSelf.bootstrap)
            - fieldPath: .deletionPolicy
              messageExpression: '''deletionPolicy is %s but deletionBackup is not
                set; set it to configure the final backup''.format([self.deletionPolicy])'
              rule: '!has(self.deletionPolicy) || self.deletionPolicy != ''BackupThenDelete''
                || has(self.deletionBackup)'
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
              consider a new object ready.
            properties:
              conditions:
                description: |-
                  Conditions are Ready and Isolated, plus QuotaPressure, Replicating, Reconciling or Stalled while they
                  apply. The message of Ready gives the current state and the next step.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: |-
                  Endpoints are the client URLs. Each routes to all members, so one is enough. The first is for pods; the
                  others use spec.keyspaces.domains.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              keyspace:
                description: Keyspace is the keyspace's name, as in `metastore keyspace
                  list`.
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status reflects.
                format: int64
                type: integer
              quotaBytes:
                description: QuotaBytes is the keyspace's effective quota.
                format: int64
                type: integer
              replica:
                description: Replica is the state of replication. It is set whenever
                  the Replicating condition is known.
                properties:
                  allKeyspaces:
                    description: AllKeyspaces is true for a standby, which follows
                      all keyspaces of its source.
                    type: boolean
                  lagSeconds:
                    description: |-
                      LagSeconds is the time since the replica last had all writes of its source, rounded down to a multiple
                      of five. For a standby, it is the highest lag of any keyspace. It is unset without a source.
                    format: int64
                    type: integer
                  phase:
                    description: Phase is None, Starting, Loading, Following, Promoting
                      or Promoted.
                    type: string
                  promote:
                    description: Promote is the value of spec.replicaOf.promote that
                      the operator last acted on.
                    enum:
                    - Graceful
                    - Force
                    - Detach
                    type: string
                required:
                - phase
                type: object
              revision:
                description: |-
                  Revision is the latest revision. It is updated with other status changes, and at least every five
                  minutes.
                format: int64
                type: integer
              secretName:
                description: SecretName is the Secret with the client certificates
                  and endpoint.
                type: string
              sizeBytes:
                description: SizeBytes is the data size. It is updated when it changes
                  by 1% of the quota.
                format: int64
                type: integer
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; must be at most 100 characters''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 100
    served: true
    storage: true
    subresources:
      status: {}
