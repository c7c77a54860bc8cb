---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: metastorebackups.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - all
    kind: MetaStoreBackup
    listKind: MetaStoreBackupList
    plural: metastorebackups
    shortNames:
    - msb
    singular: metastorebackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=="Complete")].status
      name: Complete
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.manifest.revision
      name: Revision
      type: integer
    - jsonPath: .status.manifest.storedBytes
      name: Bytes
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.keyspaceRef.name
      name: Keyspace
      type: string
    - description: The current state, and the next step
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          MetaStoreBackup is one backup of a MetaStoreCluster or of a single MetaStoreKeyspace. It always ends as
          Complete or Failed.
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
            description: MetaStoreBackupSpec specifies what to back up, and how.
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
                - messageExpression: '''backoffLimit is %s; must be between 0 and
                    20''.format([self])'
                  rule: self >= 0 && self <= 20
              clusterRef:
                description: |-
                  ClusterRef is the cluster to back up, with all its keyspaces, in the same namespace. The snapshot is
                  taken from a follower if possible.
                properties:
                  name:
                    description: Name of the MetaStoreCluster.
                    maxLength: 50
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              compression:
                description: Compression of the artifact. Defaults to Zstd.
                enum:
                - Zstd
                - None
                type: string
              deletionPolicy:
                description: |-
                  DeletionPolicy determines what happens to the artifact when the MetaStoreBackup is deleted. Retain
                  (default) keeps it; a restore can reference it by destination and name. Delete deletes it, unless it is
                  the last complete backup of the cluster or keyspace and ttlSecondsAfterFinished has not expired, or the
                  destination is unreachable for 15 minutes. An event reports any artifact left behind.
                enum:
                - Retain
                - Delete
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
                        - messageExpression: '''account is %s; must be 3 to 24 lower-case
                            letters and digits''.format([self])'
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
                        - messageExpression: '''container is %s; must be 3 to 63 lower-case
                            letters, digits and single dashes''.format([self])'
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
                        description: Endpoint is the URL of the account's Blob service.
                          Defaults to https://ACCOUNT.blob.core.windows.net.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint is not valid; must be a URL without a
                            query, such as https://ACCOUNT.blob.core.usgovcloudapi.net
                          rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9]*)?$')
                      prefix:
                        description: Prefix is the directory for backups within the
                          container. Defaults to the root.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''prefix is %s; must be a relative path
                            of letters, digits, dots, dashes and underscores, such
                            as backups/store''.format([self])'
                          rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      proxy:
                        description: Proxy is the proxy through which Jobs and the
                          archiver reach Azure.
                        properties:
                          noProxy:
                            description: |-
                              NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
                              .svc always do.
                            maxLength: 4096
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''proxy.noProxy is %s; must be a
                                list such as .example.org,10.0.0.0/8''.format([self])'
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
                        - messageExpression: '''proxy has %s; must have exactly one
                            of url and urlSecretRef''.format([has(self.url) ? ''url
                            and urlSecretRef'' : ''neither''])'
                          rule: has(self.url) != has(self.urlSecretRef)
                      workloadIdentity:
                        description: WorkloadIdentity authenticates with Microsoft
                          Entra Workload ID.
                        properties:
                          serviceAccountName:
                            description: ServiceAccountName is the Kubernetes service
                              account that is bound to the identity.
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
                      rule: '!has(self.workloadIdentity) || !has(self.endpoint) ||
                        self.endpoint.matches(''^https://[a-z0-9.-]+[.]blob[.](core[.](windows[.]net|usgovcloudapi[.]net|chinacloudapi[.]cn)|storage[.]azure[.]net)/?$'')'
                  gcs:
                    description: GCS stores backups in Google Cloud Storage.
                    properties:
                      bucket:
                        description: Bucket is the name of an existing bucket.
                        maxLength: 222
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''bucket is %s; must be at least 3 lower-case
                            letters, digits, dots, dashes and underscores''.format([self])'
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
                        description: CredentialsSecretRef references a Secret with
                          a service account key under service-account.json.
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
                        - message: endpoint is not valid; must be a URL without a
                            path, such as https://storage.europe-west3.rep.googleapis.com
                          rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                      prefix:
                        description: Prefix is the directory for backups within the
                          bucket. Defaults to the root.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''prefix is %s; must be a relative path
                            of letters, digits, dots, dashes and underscores, such
                            as backups/store''.format([self])'
                          rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      proxy:
                        description: Proxy is the proxy through which Jobs and the
                          archiver reach Google Cloud.
                        properties:
                          noProxy:
                            description: |-
                              NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
                              .svc always do.
                            maxLength: 4096
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''proxy.noProxy is %s; must be a
                                list such as .example.org,10.0.0.0/8''.format([self])'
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
                        - messageExpression: '''proxy has %s; must have exactly one
                            of url and urlSecretRef''.format([has(self.url) ? ''url
                            and urlSecretRef'' : ''neither''])'
                          rule: has(self.url) != has(self.urlSecretRef)
                      workloadIdentity:
                        description: WorkloadIdentity authenticates with Workload
                          Identity Federation for GKE.
                        properties:
                          serviceAccountName:
                            description: ServiceAccountName is the Kubernetes service
                              account that is bound to the identity.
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
                    - message: gcs must have exactly one of credentialsSecretRef and
                        workloadIdentity
                      rule: has(self.credentialsSecretRef) != has(self.workloadIdentity)
                    - fieldPath: .caSecretRef
                      message: caSecretRef is set; it requires credentialsSecretRef
                      rule: '!has(self.workloadIdentity) || !has(self.caSecretRef)'
                    - fieldPath: .endpoint
                      message: endpoint is not an https URL of Google Cloud Storage;
                        any other requires credentialsSecretRef
                      rule: '!has(self.workloadIdentity) || !has(self.endpoint) ||
                        self.endpoint.matches(''^https://storage([.][a-z0-9-]+[.]rep|-[a-z0-9]+[.]p)?[.]googleapis[.]com/?$'')'
                  objectStore:
                    description: ObjectStore stores backups in an S3-compatible bucket.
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
                        - messageExpression: '''bucket is %s; must be 3 to 63 lower-case
                            letters, digits, dots and dashes''.format([self])'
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
                        - messageExpression: '''endpoint is %s; must be a URL such
                            as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                          rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                      kmsKeyID:
                        description: KMSKeyID is the ID, alias or ARN of the key for
                          aws:kms. If unset, the object store chooses.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''kmsKeyID is %s; must be the ID, alias
                            or ARN of a key, such as alias/backups''.format([self])'
                          rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                      prefix:
                        description: Prefix is the key prefix for backups within the
                          bucket. Defaults to none.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''prefix is %s; must be a relative path
                            of letters, digits, dots, dashes and underscores, such
                            as backups/store''.format([self])'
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
                            - messageExpression: '''proxy.noProxy is %s; must be a
                                list such as .example.org,10.0.0.0/8''.format([self])'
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
                        - messageExpression: '''proxy has %s; must have exactly one
                            of url and urlSecretRef''.format([has(self.url) ? ''url
                            and urlSecretRef'' : ''neither''])'
                          rule: has(self.url) != has(self.urlSecretRef)
                      region:
                        description: Region of the bucket. Detected automatically
                          if unset.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''region is %s; must consist of letters,
                            digits and dashes, such as eu-central-1''.format([self])'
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
                    - message: an object store has neither credentialsSecretRef nor
                        serviceAccountName; one of them is required
                      rule: has(self.credentialsSecretRef) || has(self.serviceAccountName)
                    - fieldPath: .kmsKeyID
                      message: kmsKeyID is set; it requires serverSideEncryption aws:kms
                      rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'''
                  pvc:
                    description: PVC stores backups on a volume in the backup's namespace.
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
                            - messageExpression: '''create.size is %s; must be at
                                least 1Mi''.format([self])'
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
                        description: SubPath is the directory for backups within the
                          volume. Defaults to the root.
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
                  rule: '(has(self.pvc) ? 1 : 0) + (has(self.objectStore) ? 1 : 0)
                    + (has(self.azureBlob) ? 1 : 0) + (has(self.gcs) ? 1 : 0) == 1'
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
              keyspaceRef:
                description: |-
                  KeyspaceRef is a single keyspace to back up, in the same namespace. Its cluster may be in another
                  namespace.
                properties:
                  name:
                    description: Name of the MetaStoreKeyspace.
                    maxLength: 100
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              resources:
                description: Resources are the requests and limits of the backup container.
                  Defaults to none.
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
                  messageExpression: '''resources.requests.memory is %s; must be at
                    most resources.limits.memory, which is %s''.format([self.requests[''memory''],
                    self.limits[''memory'']])'
                  rule: '!has(self.limits) || !has(self.requests) || !(''memory''
                    in self.limits) || !(''memory'' in self.requests) || quantity(string(self.requests[''memory''])).compareTo(quantity(string(self.limits[''memory''])))
                    <= 0'
                - fieldPath: .requests
                  messageExpression: '''resources.requests.cpu is %s; must be at most
                    resources.limits.cpu, which is %s''.format([self.requests[''cpu''],
                    self.limits[''cpu'']])'
                  rule: '!has(self.limits) || !has(self.requests) || !(''cpu'' in
                    self.limits) || !(''cpu'' in self.requests) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu''])))
                    <= 0'
                - fieldPath: .limits
                  messageExpression: '''resources.limits.memory is %s; must be at
                    least 128Mi''.format([self.limits[''memory'']])'
                  rule: '!has(self.limits) || !(''memory'' in self.limits) || quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                    >= 0'
              scheduling:
                description: Scheduling selects the nodes for the backup's Jobs, and
                  for a schedule's archiver.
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
              ttlSecondsAfterFinished:
                description: |-
                  TTLSecondsAfterFinished is how long a finished MetaStoreBackup is kept; forever if unset.
                  deletionPolicy applies to its data.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''ttlSecondsAfterFinished is %s; must be at
                    least 0''.format([self])'
                  rule: self >= 0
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
            x-kubernetes-validations:
            - messageExpression: '''the spec of the backup of %s cannot be changed;
                create another backup''.format([has(oldSelf.clusterRef) ? oldSelf.clusterRef.name
                : oldSelf.keyspaceRef.name])'
              rule: self == oldSelf
            - messageExpression: '''a backup has %s; must have exactly one of clusterRef
                and keyspaceRef''.format([has(self.clusterRef) ? ''clusterRef and
                keyspaceRef'' : ''neither''])'
              rule: has(self.clusterRef) != has(self.keyspaceRef)
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
              consider a new object ready.
            properties:
              artifact:
                description: |-
                  Artifact is the backup's directory in the destination, below subPath if set:
                  NAMESPACE/CLUSTER/BACKUP/ID or NAMESPACE/KEYSPACE/BACKUP/ID. ID is a prefix of the MetaStoreBackup's
                  UID; older operators omitted it.
                type: string
              completedAt:
                description: CompletedAt is when the backup became Complete or Failed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Conditions of the backup. Complete or Failed eventually becomes True. The message of Ready reports
                  progress.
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
              image:
                description: Image is the server image used to create the artifact
                  and later to delete it.
                type: string
              location:
                description: |-
                  Location is the URL of the artifact: pvc://CLAIM/ARTIFACT, or BUCKET/PREFIX/ARTIFACT after s3://,
                  azblob:// or gs://.
                type: string
              manifest:
                description: Manifest describes the artifact. It is set once the backup
                  is complete.
                properties:
                  clusterID:
                    description: ClusterID is the hexadecimal ID of the source cluster.
                      Each keyspace has its own ID.
                    type: string
                  compactRevision:
                    description: CompactRevision is the revision of the last compaction,
                      or 0 if there was none.
                    format: int64
                    type: integer
                  compression:
                    description: Compression is zstd or none.
                    type: string
                  createdAt:
                    description: CreatedAt is when the snapshot was started.
                    format: date-time
                    type: string
                  encryption:
                    description: Encryption is "age", or empty if unencrypted.
                    type: string
                  format:
                    description: Format is the version of the storage format.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  hash:
                    description: Hash is the key-value hash at the backup's revision,
                      as in etcd's HashKV.
                    format: int64
                    type: integer
                  keys:
                    description: Keys is the number of keys in the backup.
                    format: int64
                    type: integer
                  memberID:
                    description: MemberID is the hexadecimal ID of the member that
                      provided the snapshot.
                    type: string
                  raftIndex:
                    description: RaftIndex is the index of the last Raft entry in
                      the backup.
                    format: int64
                    type: integer
                  raftTerm:
                    description: RaftTerm is the term of the last Raft entry in the
                      backup.
                    format: int64
                    type: integer
                  revision:
                    description: Revision is the latest revision in the backup.
                    format: int64
                    type: integer
                  snapshotBytes:
                    description: SnapshotBytes is the size of the snapshot before
                      compression and encryption.
                    format: int64
                    type: integer
                  snapshotSHA256:
                    description: SnapshotSHA256 is the hexadecimal checksum of the
                      snapshot before compression and encryption.
                    type: string
                  storedBytes:
                    description: StoredBytes is the size of the stored snapshot.
                    format: int64
                    type: integer
                  storedSHA256:
                    description: StoredSHA256 is the hexadecimal checksum of the stored
                      snapshot.
                    type: string
                  verified:
                    description: 'Verified is the verification method: checksum or
                      restore-test.'
                    type: string
                  version:
                    description: Version of the server that took the snapshot.
                    type: string
                required:
                - createdAt
                - format
                - revision
                type: object
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status reflects.
                format: int64
                type: integer
              startedAt:
                description: StartedAt is when the first attempt started.
                format: date-time
                type: string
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
