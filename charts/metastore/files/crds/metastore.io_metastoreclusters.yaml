---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: metastoreclusters.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - all
    kind: MetaStoreCluster
    listKind: MetaStoreClusterList
    plural: metastoreclusters
    shortNames:
    - msc
    singular: metastorecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - description: Members that are ready
      jsonPath: .status.readyReplicas
      name: Members
      type: integer
    - jsonPath: .status.leader
      name: Leader
      type: string
    - jsonPath: .status.operation.type
      name: Operation
      type: string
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
          MetaStoreCluster is a replicated metadata store that serves the etcd v3 API.

          Its StatefulSet and client Service have the same name as the cluster. The headless Service is named
          `<name>-peers`.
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
            description: MetaStoreClusterSpec is the desired state. The operator never
              modifies it.
            properties:
              auth:
                description: |-
                  Auth enables client authentication. If unset, every client has full access. It does not protect the
                  peer port; see tls.peer. If you remove it, the operator disables authentication, unless someone else
                  enabled it, and keeps users and roles. Without spec.tls.client, passwords are sent in plaintext.
                properties:
                  rootCredentialsSecretRef:
                    description: |-
                      RootCredentialsSecretRef references a Secret with the root user's password under the key password, as
                      in kubernetes.io/basic-auth. The key username, if present, must be root. The operator creates the user
                      and updates its password when the Secret changes.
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
                - rootCredentialsSecretRef
                type: object
              bootstrap:
                description: |-
                  Bootstrap initializes a new cluster from a backup. If unset, it starts empty. Immutable, and ignored
                  once the cluster has started.
                properties:
                  restore:
                    description: |-
                      Restore is the name of a MetaStoreRestore with mode NewCluster in the same namespace, which must
                      reference this cluster. The first member starts once its volume is restored.
                    maxLength: 50
                    minLength: 1
                    type: string
                required:
                - restore
                type: object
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
                  DeletionPolicy determines what happens to the volumes when the cluster is deleted. Retain (default)
                  keeps them for a new cluster with the same name. Delete deletes them. BackupThenDelete deletes them
                  after a final backup (see deletionBackup). If that backup fails, deletion is blocked until you change
                  the policy.
                enum:
                - Retain
                - Delete
                - BackupThenDelete
                type: string
              engine:
                default: RocksDB
                description: |-
                  Engine is the storage engine: RocksDB stores data on the volume, and Memory keeps it in memory with a
                  WAL and snapshots on the volume. Immutable.
                enum:
                - Memory
                - RocksDB
                type: string
                x-kubernetes-validations:
                - messageExpression: '''engine is %s and cannot be changed to %s;
                    create a new cluster and copy the data''.format([oldSelf, self])'
                  rule: self == oldSelf
              hibernated:
                description: Hibernated stops all members and keeps their volumes.
                  Set it to false to restart them.
                type: boolean
              image:
                description: |-
                  Image is the server image. Without a tag or digest, the tag comes from version, or else from the
                  members' current or initial image. If unset, status.defaultImage is used, but members are never
                  downgraded.
                maxLength: 512
                type: string
                x-kubernetes-validations:
                - messageExpression: '''image is %s; must be an image reference such
                    as registry.example/metastore:1.2.3''.format([self])'
                  rule: self.matches('^[^ :@/]+(:[0-9]+/[^ :@]+|/[^ :@]+)?(:[0-9A-Za-z_][0-9A-Za-z_.-]*)?(@sha256:[0-9a-f]{64})?$')
              imagePullPolicy:
                description: ImagePullPolicy of the server container. Defaults to
                  Kubernetes' choice for the image tag.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              inheritedMetadata:
                description: |-
                  InheritedMetadata is added to every object that the operator creates for the cluster, its keyspaces, and
                  their backups and restores. A change causes a rolling restart. Existing Jobs, MetaStoreBackups and backup PVCs
                  are not updated.
                properties:
                  annotations:
                    additionalProperties:
                      description: AnnotationValue is the value of an annotation.
                      maxLength: 4096
                      type: string
                    description: Annotations to add. Keys that the operator or Kubernetes'
                      controllers set are refused.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''inheritedMetadata.annotations has %s;
                        a key must be a name of at most 63 letters, digits, dots,
                        dashes and underscores, with an optional prefix such as example.org/''.format([self.filter(k,
                        !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(k, !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''inheritedMetadata.annotations has %s;
                        the operator or Kubernetes owns that key''.format([self.filter(k,
                        k.matches(''^((metastore[.]io|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/.*|argocd[.]argoproj[.]io/(sync|compare)-options)$''))[0]])'
                      rule: '!self.exists(k, k.matches(''^((metastore[.]io|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/.*|argocd[.]argoproj[.]io/(sync|compare)-options)$''))'
                  labels:
                    additionalProperties:
                      description: LabelValue is the value of a label.
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: Labels to add. Keys that the operator or Kubernetes'
                      controllers set are refused.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''inheritedMetadata.labels has %s; a key
                        must be a name of at most 63 letters, digits, dots, dashes
                        and underscores, with an optional prefix such as example.org/''.format([self.filter(k,
                        !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(k, !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''inheritedMetadata.labels has %s; the operator
                        or Kubernetes owns that key''.format([self.filter(k, k.matches(''^(app[.]kubernetes[.]io/(name|instance|component|managed-by|part-of)|(metastore[.]io|(apps|batch|endpointslice|service|statefulset)[.]kubernetes[.]io)/.*|kubernetes[.]io/service-name|velero[.]io/restore-name|controller-revision-hash|controller-uid|job-name|pod-template-hash)$''))[0]])'
                      rule: '!self.exists(k, k.matches(''^(app[.]kubernetes[.]io/(name|instance|component|managed-by|part-of)|(metastore[.]io|(apps|batch|endpointslice|service|statefulset)[.]kubernetes[.]io)/.*|kubernetes[.]io/service-name|velero[.]io/restore-name|controller-revision-hash|controller-uid|job-name|pod-template-hash)$''))'
                type: object
              keyspaces:
                description: |-
                  Keyspaces allows this cluster to host MetaStoreKeyspaces. It requires version 0.2.0 or later. Setting
                  it for the first time causes a rolling restart; adding keyspaces does not.

                  If you remove it, clients can no longer reach the keyspaces by their Service names. The data is kept,
                  and is reachable once you set it again.
                properties:
                  allowReplicas:
                    description: |-
                      AllowReplicas allows MetaStoreKeyspaces to set spec.replicaOf. Their owners can then make the members
                      connect to any address, and send it credentials from any Secret in their own namespace.
                    type: boolean
                  allowedNamespaces:
                    description: |-
                      AllowedNamespaces selects the namespaces whose MetaStoreKeyspaces this cluster serves. Defaults to its
                      own.
                    properties:
                      from:
                        description: From is Same for the cluster's own namespace,
                          Selector for those that match selector, or All.
                        enum:
                        - Same
                        - Selector
                        - All
                        type: string
                      selector:
                        description: Selector selects namespaces by label.
                        properties:
                          matchExpressions:
                            description: matchExpressions is a list of label selector
                              requirements. The requirements are ANDed.
                            items:
                              description: |-
                                A label selector requirement is a selector that contains values, a key, and an operator that
                                relates the key and values.
                              properties:
                                key:
                                  description: key is the label key that the selector
                                    applies to.
                                  type: string
                                operator:
                                  description: |-
                                    operator represents a key's relationship to a set of values.
                                    Valid operators are In, NotIn, Exists and DoesNotExist.
                                  type: string
                                values:
                                  description: |-
                                    values is an array of string values. If the operator is In or NotIn,
                                    the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                    the values array must be empty. This array is replaced during a strategic
                                    merge patch.
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                              required:
                              - key
                              - operator
                              type: object
                            type: array
                            x-kubernetes-list-type: atomic
                          matchLabels:
                            additionalProperties:
                              type: string
                            description: |-
                              matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                              map is equivalent to an element of matchExpressions, whose key field is "key", the
                              operator is "In", and the values array contains only "value". The requirements are ANDed.
                            type: object
                        type: object
                        x-kubernetes-map-type: atomic
                    required:
                    - from
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''allowedNamespaces.from is %s and selector
                        is %s; selector must be set if and only if from is Selector''.format([self.from,
                        has(self.selector) ? ''set'' : ''not set''])'
                      rule: has(self.selector) == (self.from == 'Selector')
                  defaultHosts:
                    description: |-
                      DefaultHosts are the DNS names or IPv4 addresses under which clients use the default keyspace, besides the
                      names of the cluster's Service and members. With selfSigned or certManager, the members' certificate includes
                      them. A change causes a rolling restart.
                    items:
                      maxLength: 180
                      pattern: ^(([*][.])?([a-z0-9-]+[.])*[a-z0-9-]*[a-z][a-z0-9-]*|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]))$
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  domains:
                    description: |-
                      Domains are extra DNS domains for clients that cannot resolve Service names, such as nodes. With
                      stores.example.org, keyspace a is also a.stores.example.org, and your DNS must resolve
                      *.stores.example.org to the members. Remove that record before removing a domain, or its clients will
                      reach the default keyspace. A change causes a rolling restart.
                    items:
                      maxLength: 180
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - messageExpression: '''keyspaces.domains has %s; must be lower-case
                        DNS names such as stores.example.org''.format([self.filter(d,
                        !d.matches(''^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$''))[0]])'
                      rule: self.all(d, d.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
                  limits:
                    description: Limits caps what a MetaStoreKeyspace can request.
                      If unset, there are no caps.
                    properties:
                      quota:
                        anyOf:
                        - type: integer
                        - type: string
                        description: Quota is the maximum quota of a keyspace.
                        pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - messageExpression: '''limits.quota is %s; must be at least
                            1Mi''.format([self])'
                          rule: quantity(string(self)).compareTo(quantity('1Mi'))
                            >= 0
                      requestsPerSecond:
                        description: RequestsPerSecond is the maximum rate limit of
                          a keyspace, per member.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''limits.requestsPerSecond is %s; must
                            be between 1 and 1000000''.format([self])'
                          rule: self >= 1 && self <= 1000000
                      watchers:
                        description: Watchers is the maximum number of watchers of
                          a keyspace, per member.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''limits.watchers is %s; must be between
                            1 and 10000000''.format([self])'
                          rule: self >= 1 && self <= 10000000
                    type: object
                  maxGroups:
                    description: |-
                      MaxGroups is the maximum number of Raft groups. Each group has its own leader and Raft log, and costs
                      additional CPU on every member. When a leader is overloaded, the operator adds a group and moves
                      keyspaces to it without downtime. No group is added during an unfinished upgrade, and groups cannot be
                      removed. Defaults to 1.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''keyspaces.maxGroups is %s; must be between
                        1 and 64''.format([self])'
                      rule: self >= 1 && self <= 64
                  rejectUnknownHosts:
                    description: |-
                      RejectUnknownHosts makes the members reject clients whose host name selects no keyspace, such as those
                      that send an IP address, instead of serving them the default keyspace. Servers up to 0.3.0 ignore it. A
                      change causes a rolling restart.
                    type: boolean
                type: object
              networkPolicy:
                description: |-
                  NetworkPolicy creates a NetworkPolicy that allows only members to reach port 2380. Without it and
                  without tls.peer, any pod that can reach this port can act as a member, and read and modify all data.

                  The network plugin must enforce NetworkPolicies. In a service mesh that tunnels connections, such as
                  Istio's ambient mode, the policy does not protect port 2380: set spec.tls.peer.mode to Required.
                  Policies are additive: without clientsFrom, this policy also opens all other ports that your own
                  policies restrict.
                properties:
                  clientsFrom:
                    description: |-
                      ClientsFrom lists the sources allowed on all other ports. If unset, all are allowed. Include your
                      clients, the operator, the cluster's own pods (including backups) and Prometheus.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          description: |-
                            ipBlock defines policy on a particular IPBlock. If this field is set then
                            neither of the other fields can be.
                          properties:
                            cidr:
                              description: |-
                                cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: |-
                                except is a slice of CIDRs that should not be included within an IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows
                            standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the namespaces selected by namespaceSelector.
                            Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label
                            selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the Namespaces selected by NamespaceSelector.
                            Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    minItems: 1
                    type: array
                type: object
              paused:
                description: Paused stops reconciliation. The status and keyspace
                  DNS names are still updated.
                type: boolean
              podTemplate:
                description: PodTemplate customizes the members' pods. A change causes
                  a rolling restart.
                properties:
                  metadata:
                    description: PodMetadata holds labels and annotations to add to
                      each pod.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add to each pod. The prefix metastore.io/
                          is reserved.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.metadata.annotations has
                            %s; the prefix metastore.io/ is reserved for the operator''.format([self.filter(k,
                            k.startsWith(''metastore.io/''))])'
                          rule: self.all(k, !k.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add to each pod. The prefixes app.kubernetes.io/
                          and metastore.io/ are reserved.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.metadata.labels has %s;
                            the prefixes app.kubernetes.io/ and metastore.io/ are
                            reserved for the operator''.format([self.filter(k, k.startsWith(''app.kubernetes.io/'')
                            || k.startsWith(''metastore.io/''))])'
                          rule: self.all(k, !k.startsWith('app.kubernetes.io/') &&
                            !k.startsWith('metastore.io/'))
                    type: object
                  probes:
                    description: ProbesOverlay overrides the timing and failure thresholds
                      of the probes.
                    properties:
                      liveness:
                        description: Liveness restarts a member that hangs. Defaults
                          to a period of 10 seconds and 6 failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is the number of consecutive
                              failures before the probe fails.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; must be
                                between 1 and 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the interval between probes.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; must be between
                                1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: TimeoutSeconds is the probe timeout. Defaults
                              to 5, or 3 for readiness.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; must be
                                between 1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                      readiness:
                        description: |-
                          Readiness removes a member without quorum from the Service. Defaults to a period of 2 seconds and 3
                          failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is the number of consecutive
                              failures before the probe fails.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; must be
                                between 1 and 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the interval between probes.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; must be between
                                1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: TimeoutSeconds is the probe timeout. Defaults
                              to 5, or 3 for readiness.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; must be
                                between 1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                      startup:
                        description: |-
                          Startup restarts a member that does not start in time. Defaults to a period of 1 second and 600
                          failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is the number of consecutive
                              failures before the probe fails.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; must be
                                between 1 and 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the interval between probes.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; must be between
                                1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: TimeoutSeconds is the probe timeout. Defaults
                              to 5, or 3 for readiness.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; must be
                                between 1 and 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                    type: object
                  spec:
                    description: PodSpecOverlay holds the pod spec fields that users
                      may set.
                    properties:
                      affinity:
                        description: |-
                          Affinity replaces the operator's default, which prefers nodes without another
                          member.
                        properties:
                          nodeAffinity:
                            description: Describes node affinity scheduling rules
                              for the pod.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  The scheduler will prefer to schedule pods to nodes that satisfy
                                  the affinity expressions specified by this field, but it may choose
                                  a node that violates one or more of the expressions. The node that is
                                  most preferred is the one with the greatest sum of weights, i.e.
                                  for each node that meets all of the scheduling requirements (resource
                                  request, requiredDuringScheduling affinity expressions, etc.),
                                  compute a sum by iterating through the elements of this field and adding
                                  "weight" to the sum if the node matches the corresponding matchExpressions; the
                                  node(s) with the highest sum are the most preferred.
                                items:
                                  description: |-
                                    An empty preferred scheduling term matches all objects with implicit weight 0
                                    (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                                  properties:
                                    preference:
                                      description: A node selector term, associated
                                        with the corresponding weight.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements
                                            by node's labels.
                                          items:
                                            description: |-
                                              A node selector requirement is a selector that contains values, a key, and an operator
                                              that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the
                                                  selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  Represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: |-
                                                  An array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. If the operator is Gt or Lt, the values
                                                  array must have a single element, which will be interpreted as an integer.
                                                  This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchFields:
                                          description: A list of node selector requirements
                                            by node's fields.
                                          items:
                                            description: |-
                                              A node selector requirement is a selector that contains values, a key, and an operator
                                              that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the
                                                  selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  Represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: |-
                                                  An array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. If the operator is Gt or Lt, the values
                                                  array must have a single element, which will be interpreted as an integer.
                                                  This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    weight:
                                      description: Weight associated with matching
                                        the corresponding nodeSelectorTerm, in the
                                        range 1-100.
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                type: array
                                x-kubernetes-list-type: atomic
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  If the affinity requirements specified by this field are not met at
                                  scheduling time, the pod will not be scheduled onto the node.
                                  If the affinity requirements specified by this field cease to be met
                                  at some point during pod execution (e.g. due to an update), the system
                                  may or may not try to eventually evict the pod from its node.
                                properties:
                                  nodeSelectorTerms:
                                    description: Required. A list of node selector
                                      terms. The terms are ORed.
                                    items:
                                      description: |-
                                        A null or empty node selector term matches no objects. The requirements of
                                        them are ANDed.
                                        The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements
                                            by node's labels.
                                          items:
                                            description: |-
                                              A node selector requirement is a selector that contains values, a key, and an operator
                                              that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the
                                                  selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  Represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: |-
                                                  An array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. If the operator is Gt or Lt, the values
                                                  array must have a single element, which will be interpreted as an integer.
                                                  This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchFields:
                                          description: A list of node selector requirements
                                            by node's fields.
                                          items:
                                            description: |-
                                              A node selector requirement is a selector that contains values, a key, and an operator
                                              that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the
                                                  selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  Represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: |-
                                                  An array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. If the operator is Gt or Lt, the values
                                                  array must have a single element, which will be interpreted as an integer.
                                                  This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - nodeSelectorTerms
                                type: object
                                x-kubernetes-map-type: atomic
                            type: object
                          podAffinity:
                            description: Describes pod affinity scheduling rules (e.g.
                              co-locate this pod in the same node, zone, etc. as some
                              other pod(s)).
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  The scheduler will prefer to schedule pods to nodes that satisfy
                                  the affinity expressions specified by this field, but it may choose
                                  a node that violates one or more of the expressions. The node that is
                                  most preferred is the one with the greatest sum of weights, i.e.
                                  for each node that meets all of the scheduling requirements (resource
                                  request, requiredDuringScheduling affinity expressions, etc.),
                                  compute a sum by iterating through the elements of this field and adding
                                  "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the
                                  node(s) with the highest sum are the most preferred.
                                items:
                                  description: The weights of all of the matched WeightedPodAffinityTerm
                                    fields are added per-node to find the most preferred
                                    node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required. A pod affinity term,
                                        associated with the corresponding weight.
                                      properties:
                                        labelSelector:
                                          description: |-
                                            A label query over a set of resources, in this case pods.
                                            If it's null, this PodAffinityTerm matches with no Pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list
                                                of label selector requirements. The
                                                requirements are ANDed.
                                              items:
                                                description: |-
                                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                                  relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label
                                                      key that the selector applies
                                                      to.
                                                    type: string
                                                  operator:
                                                    description: |-
                                                      operator represents a key's relationship to a set of values.
                                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: |-
                                                      values is an array of string values. If the operator is In or NotIn,
                                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                      the values array must be empty. This array is replaced during a strategic
                                                      merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                    x-kubernetes-list-type: atomic
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                              x-kubernetes-list-type: atomic
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: |-
                                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          description: |-
                                            MatchLabelKeys is a set of pod label keys to select which pods will
                                            be taken into consideration. The keys are used to lookup values from the
                                            incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                            to select the group of existing pods which pods will be taken into consideration
                                            for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                            pod labels will be ignored. The default value is empty.
                                            The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                            Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        mismatchLabelKeys:
                                          description: |-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will
                                            be taken into consideration. The keys are used to lookup values from the
                                            incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                            to select the group of existing pods which pods will be taken into consideration
                                            for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                            pod labels will be ignored. The default value is empty.
                                            The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                            Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        namespaceSelector:
                                          description: |-
                                            A label query over the set of namespaces that the term applies to.
                                            The term is applied to the union of the namespaces selected by this field
                                            and the ones listed in the namespaces field.
                                            null selector and null or empty namespaces list means "this pod's namespace".
                                            An empty selector ({}) matches all namespaces.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list
                                                of label selector requirements. The
                                                requirements are ANDed.
                                              items:
                                                description: |-
                                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                                  relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label
                                                      key that the selector applies
                                                      to.
                                                    type: string
                                                  operator:
                                                    description: |-
                                                      operator represents a key's relationship to a set of values.
                                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: |-
                                                      values is an array of string values. If the operator is In or NotIn,
                                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                      the values array must be empty. This array is replaced during a strategic
                                                      merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                    x-kubernetes-list-type: atomic
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                              x-kubernetes-list-type: atomic
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: |-
                                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          description: |-
                                            namespaces specifies a static list of namespace names that the term applies to.
                                            The term is applied to the union of the namespaces listed in this field
                                            and the ones selected by namespaceSelector.
                                            null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        topologyKey:
                                          description: |-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                            the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                            whose value of the label with key topologyKey matches that of any node on which any of the
                                            selected pods is running.
                                            Empty topologyKey is not allowed.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: |-
                                        weight associated with matching the corresponding podAffinityTerm,
                                        in the range 1-100.
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                                x-kubernetes-list-type: atomic
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  If the affinity requirements specified by this field are not met at
                                  scheduling time, the pod will not be scheduled onto the node.
                                  If the affinity requirements specified by this field cease to be met
                                  at some point during pod execution (e.g. due to a pod label update), the
                                  system may or may not try to eventually evict the pod from its node.
                                  When there are multiple elements, the lists of nodes corresponding to each
                                  podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                items:
                                  description: |-
                                    Defines a set of pods (namely those matching the labelSelector
                                    relative to the given namespace(s)) that this pod should be
                                    co-located (affinity) or not co-located (anti-affinity) with,
                                    where co-located is defined as running on a node whose value of
                                    the label with key <topologyKey> matches that of any node on which
                                    a pod of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: |-
                                        A label query over a set of resources, in this case pods.
                                        If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list
                                            of label selector requirements. The requirements
                                            are ANDed.
                                          items:
                                            description: |-
                                              A label selector requirement is a selector that contains values, a key, and an operator that
                                              relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key
                                                  that the selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  operator represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: |-
                                                  values is an array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. This array is replaced during a strategic
                                                  merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: |-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      description: |-
                                        MatchLabelKeys is a set of pod label keys to select which pods will
                                        be taken into consideration. The keys are used to lookup values from the
                                        incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                        to select the group of existing pods which pods will be taken into consideration
                                        for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                        pod labels will be ignored. The default value is empty.
                                        The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                        Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    mismatchLabelKeys:
                                      description: |-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will
                                        be taken into consideration. The keys are used to lookup values from the
                                        incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                        to select the group of existing pods which pods will be taken into consideration
                                        for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                        pod labels will be ignored. The default value is empty.
                                        The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                        Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    namespaceSelector:
                                      description: |-
                                        A label query over the set of namespaces that the term applies to.
                                        The term is applied to the union of the namespaces selected by this field
                                        and the ones listed in the namespaces field.
                                        null selector and null or empty namespaces list means "this pod's namespace".
                                        An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list
                                            of label selector requirements. The requirements
                                            are ANDed.
                                          items:
                                            description: |-
                                              A label selector requirement is a selector that contains values, a key, and an operator that
                                              relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key
                                                  that the selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  operator represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: |-
                                                  values is an array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. This array is replaced during a strategic
                                                  merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: |-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      description: |-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field
                                        and the ones selected by namespaceSelector.
                                        null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    topologyKey:
                                      description: |-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                        the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                        whose value of the label with key topologyKey matches that of any node on which any of the
                                        selected pods is running.
                                        Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                                x-kubernetes-list-type: atomic
                            type: object
                          podAntiAffinity:
                            description: Describes pod anti-affinity scheduling rules
                              (e.g. avoid putting this pod in the same node, zone,
                              etc. as some other pod(s)).
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  The scheduler will prefer to schedule pods to nodes that satisfy
                                  the anti-affinity expressions specified by this field, but it may choose
                                  a node that violates one or more of the expressions. The node that is
                                  most preferred is the one with the greatest sum of weights, i.e.
                                  for each node that meets all of the scheduling requirements (resource
                                  request, requiredDuringScheduling anti-affinity expressions, etc.),
                                  compute a sum by iterating through the elements of this field and subtracting
                                  "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the
                                  node(s) with the highest sum are the most preferred.
                                items:
                                  description: The weights of all of the matched WeightedPodAffinityTerm
                                    fields are added per-node to find the most preferred
                                    node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required. A pod affinity term,
                                        associated with the corresponding weight.
                                      properties:
                                        labelSelector:
                                          description: |-
                                            A label query over a set of resources, in this case pods.
                                            If it's null, this PodAffinityTerm matches with no Pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list
                                                of label selector requirements. The
                                                requirements are ANDed.
                                              items:
                                                description: |-
                                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                                  relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label
                                                      key that the selector applies
                                                      to.
                                                    type: string
                                                  operator:
                                                    description: |-
                                                      operator represents a key's relationship to a set of values.
                                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: |-
                                                      values is an array of string values. If the operator is In or NotIn,
                                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                      the values array must be empty. This array is replaced during a strategic
                                                      merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                    x-kubernetes-list-type: atomic
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                              x-kubernetes-list-type: atomic
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: |-
                                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        matchLabelKeys:
                                          description: |-
                                            MatchLabelKeys is a set of pod label keys to select which pods will
                                            be taken into consideration. The keys are used to lookup values from the
                                            incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                            to select the group of existing pods which pods will be taken into consideration
                                            for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                            pod labels will be ignored. The default value is empty.
                                            The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                            Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        mismatchLabelKeys:
                                          description: |-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will
                                            be taken into consideration. The keys are used to lookup values from the
                                            incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                            to select the group of existing pods which pods will be taken into consideration
                                            for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                            pod labels will be ignored. The default value is empty.
                                            The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                            Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        namespaceSelector:
                                          description: |-
                                            A label query over the set of namespaces that the term applies to.
                                            The term is applied to the union of the namespaces selected by this field
                                            and the ones listed in the namespaces field.
                                            null selector and null or empty namespaces list means "this pod's namespace".
                                            An empty selector ({}) matches all namespaces.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list
                                                of label selector requirements. The
                                                requirements are ANDed.
                                              items:
                                                description: |-
                                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                                  relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label
                                                      key that the selector applies
                                                      to.
                                                    type: string
                                                  operator:
                                                    description: |-
                                                      operator represents a key's relationship to a set of values.
                                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: |-
                                                      values is an array of string values. If the operator is In or NotIn,
                                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                      the values array must be empty. This array is replaced during a strategic
                                                      merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                    x-kubernetes-list-type: atomic
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                              x-kubernetes-list-type: atomic
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: |-
                                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                          x-kubernetes-map-type: atomic
                                        namespaces:
                                          description: |-
                                            namespaces specifies a static list of namespace names that the term applies to.
                                            The term is applied to the union of the namespaces listed in this field
                                            and the ones selected by namespaceSelector.
                                            null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                          items:
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        topologyKey:
                                          description: |-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                            the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                            whose value of the label with key topologyKey matches that of any node on which any of the
                                            selected pods is running.
                                            Empty topologyKey is not allowed.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: |-
                                        weight associated with matching the corresponding podAffinityTerm,
                                        in the range 1-100.
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                                x-kubernetes-list-type: atomic
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: |-
                                  If the anti-affinity requirements specified by this field are not met at
                                  scheduling time, the pod will not be scheduled onto the node.
                                  If the anti-affinity requirements specified by this field cease to be met
                                  at some point during pod execution (e.g. due to a pod label update), the
                                  system may or may not try to eventually evict the pod from its node.
                                  When there are multiple elements, the lists of nodes corresponding to each
                                  podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                items:
                                  description: |-
                                    Defines a set of pods (namely those matching the labelSelector
                                    relative to the given namespace(s)) that this pod should be
                                    co-located (affinity) or not co-located (anti-affinity) with,
                                    where co-located is defined as running on a node whose value of
                                    the label with key <topologyKey> matches that of any node on which
                                    a pod of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: |-
                                        A label query over a set of resources, in this case pods.
                                        If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list
                                            of label selector requirements. The requirements
                                            are ANDed.
                                          items:
                                            description: |-
                                              A label selector requirement is a selector that contains values, a key, and an operator that
                                              relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key
                                                  that the selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  operator represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: |-
                                                  values is an array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. This array is replaced during a strategic
                                                  merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: |-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    matchLabelKeys:
                                      description: |-
                                        MatchLabelKeys is a set of pod label keys to select which pods will
                                        be taken into consideration. The keys are used to lookup values from the
                                        incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                        to select the group of existing pods which pods will be taken into consideration
                                        for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                        pod labels will be ignored. The default value is empty.
                                        The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                        Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    mismatchLabelKeys:
                                      description: |-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will
                                        be taken into consideration. The keys are used to lookup values from the
                                        incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                        to select the group of existing pods which pods will be taken into consideration
                                        for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                        pod labels will be ignored. The default value is empty.
                                        The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                        Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    namespaceSelector:
                                      description: |-
                                        A label query over the set of namespaces that the term applies to.
                                        The term is applied to the union of the namespaces selected by this field
                                        and the ones listed in the namespaces field.
                                        null selector and null or empty namespaces list means "this pod's namespace".
                                        An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list
                                            of label selector requirements. The requirements
                                            are ANDed.
                                          items:
                                            description: |-
                                              A label selector requirement is a selector that contains values, a key, and an operator that
                                              relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key
                                                  that the selector applies to.
                                                type: string
                                              operator:
                                                description: |-
                                                  operator represents a key's relationship to a set of values.
                                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: |-
                                                  values is an array of string values. If the operator is In or NotIn,
                                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                                  the values array must be empty. This array is replaced during a strategic
                                                  merge patch.
                                                items:
                                                  type: string
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: |-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                      x-kubernetes-map-type: atomic
                                    namespaces:
                                      description: |-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field
                                        and the ones selected by namespaceSelector.
                                        null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    topologyKey:
                                      description: |-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                        the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                        whose value of the label with key topologyKey matches that of any node on which any of the
                                        selected pods is running.
                                        Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                                x-kubernetes-list-type: atomic
                            type: object
                        type: object
                      env:
                        description: |-
                          Env adds environment variables to the server's container. Jobs get only the FIPS mode from GODEBUG. Set server
                          flags in spec.server.config instead of ETCD_ or METASTORE_ variables.
                        items:
                          description: EnvVar is an environment variable.
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              pattern: ^[-._A-Za-z][-._A-Za-z0-9]*$
                              type: string
                            value:
                              description: Value of the variable.
                              type: string
                            valueFrom:
                              description: ValueFrom reads the value from a Secret,
                                a ConfigMap or the pod.
                              properties:
                                configMapKeyRef:
                                  description: Selects a key of a ConfigMap.
                                  properties:
                                    key:
                                      description: |-
                                        The key to select from the ConfigMap's Data field.
                                        Keys in the BinaryData field are not currently propagated to container env vars.
                                      type: string
                                    name:
                                      default: ""
                                      description: |-
                                        Name of the referent.
                                        This field is effectively required, but due to backwards compatibility is
                                        allowed to be empty. Instances of this type with an empty value here are
                                        almost certainly wrong.
                                        More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                      type: string
                                    optional:
                                      description: Specify whether the ConfigMap or
                                        its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  type: object
                                  x-kubernetes-map-type: atomic
                                fieldRef:
                                  description: |-
                                    Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`,
                                    spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.
                                  properties:
                                    apiVersion:
                                      description: Version of the schema the FieldPath
                                        is written in terms of, defaults to "v1".
                                      type: string
                                    fieldPath:
                                      description: Path of the field to select in
                                        the specified API version.
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                  x-kubernetes-map-type: atomic
                                fileKeyRef:
                                  description: |-
                                    FileKeyRef selects a key of the env file.
                                    Requires the EnvFiles feature gate to be enabled.
                                  properties:
                                    key:
                                      description: |-
                                        The key within the env file. An invalid key will prevent the pod from starting.
                                        The keys defined within a source may consist of any printable ASCII characters except '='.
                                        During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                      type: string
                                    optional:
                                      default: false
                                      description: |-
                                        Specify whether the file or its key must be defined. If the file or key
                                        does not exist, then the env var is not published.
                                        If optional is set to true and the specified key does not exist,
                                        the environment variable will not be set in the Pod's containers.

                                        If optional is set to false and the specified key does not exist,
                                        an error will be returned during Pod creation.
                                      type: boolean
                                    path:
                                      description: |-
                                        The path within the volume from which to select the file.
                                        Must be relative and may not contain the '..' path or start with '..'.
                                      type: string
                                    volumeName:
                                      description: The name of the volume mount containing
                                        the env file.
                                      type: string
                                  required:
                                  - key
                                  - path
                                  - volumeName
                                  type: object
                                  x-kubernetes-map-type: atomic
                                resourceFieldRef:
                                  description: |-
                                    Selects a resource of the container: only resources limits and requests
                                    (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.
                                  properties:
                                    containerName:
                                      description: 'Container name: required for volumes,
                                        optional for env vars'
                                      type: string
                                    divisor:
                                      anyOf:
                                      - type: integer
                                      - type: string
                                      description: Specifies the output format of
                                        the exposed resources, defaults to "1"
                                      pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                      x-kubernetes-int-or-string: true
                                    resource:
                                      description: 'Required: resource to select'
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                  x-kubernetes-map-type: atomic
                                secretKeyRef:
                                  description: Selects a key of a secret in the pod's
                                    namespace
                                  properties:
                                    key:
                                      description: The key of the secret to select
                                        from.  Must be a valid secret key.
                                      type: string
                                    name:
                                      default: ""
                                      description: |-
                                        Name of the referent.
                                        This field is effectively required, but due to backwards compatibility is
                                        allowed to be empty. Instances of this type with an empty value here are
                                        almost certainly wrong.
                                        More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                      type: string
                                    optional:
                                      description: Specify whether the Secret or its
                                        key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  type: object
                                  x-kubernetes-map-type: atomic
                              type: object
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - messageExpression: '''podTemplate.spec.env has %s; the
                              operator owns POD_NAME, GOMEMLIMIT and the prefixes
                              ETCD_ and METASTORE_; set server flags in spec.server.config''.format([self.name])'
                            rule: '!self.name.matches(''^((ETCD|METASTORE)_.*|POD_NAME|GOMEMLIMIT)$'')'
                          - messageExpression: '''variable %s has value and valueFrom;
                              must have at most one of them''.format([self.name])'
                            rule: '!has(self.value) || !has(self.valueFrom)'
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      imagePullSecrets:
                        description: ImagePullSecrets are Secrets with credentials
                          for the image's registry.
                        items:
                          description: |-
                            LocalObjectReference contains enough information to let you locate the
                            referenced object inside the same namespace.
                          properties:
                            name:
                              default: ""
                              description: |-
                                Name of the referent.
                                This field is effectively required, but due to backwards compatibility is
                                allowed to be empty. Instances of this type with an empty value here are
                                almost certainly wrong.
                                More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                              type: string
                          type: object
                          x-kubernetes-map-type: atomic
                        type: array
                        x-kubernetes-list-type: atomic
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: NodeSelector restricts members to nodes with
                          these labels.
                        type: object
                      priorityClassName:
                        description: PriorityClassName is the priority class of the
                          pods.
                        maxLength: 253
                        type: string
                      securityContext:
                        description: PodSecurityOverlay sets the user, groups and
                          SELinux label of the pods. Members cannot run as root.
                        properties:
                          fsGroup:
                            description: FSGroup is the group that owns the volume's
                              files. Defaults to 65532.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.fsGroup
                                is %s; must be between 1 and 2147483647''.format([self])'
                              rule: self >= 1 && self <= 2147483647
                          fsGroupChangePolicy:
                            description: |-
                              FSGroupChangePolicy determines when the volume's ownership is changed to fsGroup: on every start
                              (Always), or only if its root directory has another group (OnRootMismatch, the default).
                            enum:
                            - OnRootMismatch
                            - Always
                            type: string
                          runAsGroup:
                            description: RunAsGroup is the group ID of the server.
                              Defaults to 65532.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.runAsGroup
                                is %s; must be between 1 and 2147483647: members do
                                not run as root''.format([self])'
                              rule: self >= 1 && self <= 2147483647
                          runAsUser:
                            description: RunAsUser is the user ID of the server. Defaults
                              to 65532.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.runAsUser
                                is %s; must be between 1 and 2147483647: members do
                                not run as root''.format([self])'
                              rule: self >= 1 && self <= 2147483647
                          seLinuxOptions:
                            description: SELinuxOptions are the SELinux label of the
                              pods.
                            properties:
                              level:
                                description: Level is SELinux level label that applies
                                  to the container.
                                type: string
                              role:
                                description: Role is a SELinux role label that applies
                                  to the container.
                                type: string
                              type:
                                description: Type is a SELinux type label that applies
                                  to the container.
                                type: string
                              user:
                                description: User is a SELinux user label that applies
                                  to the container.
                                type: string
                            type: object
                        type: object
                      serviceAccountName:
                        description: ServiceAccountName is the service account of
                          the pods. Its token is not mounted.
                        maxLength: 253
                        type: string
                      sidecars:
                        description: |-
                          Sidecars adds containers to the members' pods, with the same security context as the server. They must keep
                          running, because Services do not route to a pod with a failed container.
                        items:
                          description: Sidecar is an additional container in the members'
                            pods.
                          properties:
                            args:
                              description: Args replaces the image's arguments.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            command:
                              description: Command replaces the image's entrypoint.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            env:
                              description: Env holds the container's environment variables.
                              items:
                                description: EnvVar is an environment variable.
                                properties:
                                  name:
                                    description: Name of the variable.
                                    maxLength: 253
                                    pattern: ^[-._A-Za-z][-._A-Za-z0-9]*$
                                    type: string
                                  value:
                                    description: Value of the variable.
                                    type: string
                                  valueFrom:
                                    description: ValueFrom reads the value from a
                                      Secret, a ConfigMap or the pod.
                                    properties:
                                      configMapKeyRef:
                                        description: Selects a key of a ConfigMap.
                                        properties:
                                          key:
                                            description: |-
                                              The key to select from the ConfigMap's Data field.
                                              Keys in the BinaryData field are not currently propagated to container env vars.
                                            type: string
                                          name:
                                            default: ""
                                            description: |-
                                              Name of the referent.
                                              This field is effectively required, but due to backwards compatibility is
                                              allowed to be empty. Instances of this type with an empty value here are
                                              almost certainly wrong.
                                              More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                            type: string
                                          optional:
                                            description: Specify whether the ConfigMap
                                              or its key must be defined
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fieldRef:
                                        description: |-
                                          Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`,
                                          spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.
                                        properties:
                                          apiVersion:
                                            description: Version of the schema the
                                              FieldPath is written in terms of, defaults
                                              to "v1".
                                            type: string
                                          fieldPath:
                                            description: Path of the field to select
                                              in the specified API version.
                                            type: string
                                        required:
                                        - fieldPath
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      fileKeyRef:
                                        description: |-
                                          FileKeyRef selects a key of the env file.
                                          Requires the EnvFiles feature gate to be enabled.
                                        properties:
                                          key:
                                            description: |-
                                              The key within the env file. An invalid key will prevent the pod from starting.
                                              The keys defined within a source may consist of any printable ASCII characters except '='.
                                              During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                            type: string
                                          optional:
                                            default: false
                                            description: |-
                                              Specify whether the file or its key must be defined. If the file or key
                                              does not exist, then the env var is not published.
                                              If optional is set to true and the specified key does not exist,
                                              the environment variable will not be set in the Pod's containers.

                                              If optional is set to false and the specified key does not exist,
                                              an error will be returned during Pod creation.
                                            type: boolean
                                          path:
                                            description: |-
                                              The path within the volume from which to select the file.
                                              Must be relative and may not contain the '..' path or start with '..'.
                                            type: string
                                          volumeName:
                                            description: The name of the volume mount
                                              containing the env file.
                                            type: string
                                        required:
                                        - key
                                        - path
                                        - volumeName
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      resourceFieldRef:
                                        description: |-
                                          Selects a resource of the container: only resources limits and requests
                                          (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.
                                        properties:
                                          containerName:
                                            description: 'Container name: required
                                              for volumes, optional for env vars'
                                            type: string
                                          divisor:
                                            anyOf:
                                            - type: integer
                                            - type: string
                                            description: Specifies the output format
                                              of the exposed resources, defaults to
                                              "1"
                                            pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                            x-kubernetes-int-or-string: true
                                          resource:
                                            description: 'Required: resource to select'
                                            type: string
                                        required:
                                        - resource
                                        type: object
                                        x-kubernetes-map-type: atomic
                                      secretKeyRef:
                                        description: Selects a key of a secret in
                                          the pod's namespace
                                        properties:
                                          key:
                                            description: The key of the secret to
                                              select from.  Must be a valid secret
                                              key.
                                            type: string
                                          name:
                                            default: ""
                                            description: |-
                                              Name of the referent.
                                              This field is effectively required, but due to backwards compatibility is
                                              allowed to be empty. Instances of this type with an empty value here are
                                              almost certainly wrong.
                                              More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                            type: string
                                          optional:
                                            description: Specify whether the Secret
                                              or its key must be defined
                                            type: boolean
                                        required:
                                        - key
                                        type: object
                                        x-kubernetes-map-type: atomic
                                    type: object
                                required:
                                - name
                                type: object
                                x-kubernetes-validations:
                                - messageExpression: '''variable %s has value and
                                    valueFrom; must have at most one of them''.format([self.name])'
                                  rule: '!has(self.value) || !has(self.valueFrom)'
                              maxItems: 64
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            image:
                              description: Image of the container.
                              maxLength: 512
                              pattern: ^\S+$
                              type: string
                            imagePullPolicy:
                              description: ImagePullPolicy defaults to Kubernetes'
                                choice for the image tag.
                              enum:
                              - Always
                              - IfNotPresent
                              - Never
                              type: string
                            livenessProbe:
                              description: LivenessProbe restarts a sidecar that hangs.
                              properties:
                                exec:
                                  description: Exec runs a command in the container.
                                  properties:
                                    command:
                                      description: |-
                                        Command is the command line to execute inside the container, the working directory for the
                                        command  is root ('/') in the container's filesystem. The command is simply exec'd, it is
                                        not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use
                                        a shell, you need to explicitly call out to that shell.
                                        Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                  type: object
                                httpGet:
                                  description: HTTPGet sends a request to the container.
                                  properties:
                                    path:
                                      description: Path to request. Defaults to /.
                                      type: string
                                    port:
                                      description: Port to connect to.
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                      x-kubernetes-validations:
                                      - messageExpression: '''httpGet.port is %s;
                                          must be between 1 and 65535''.format([self])'
                                        rule: self >= 1 && self <= 65535
                                  required:
                                  - port
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: a sidecar's probe must have exactly one of
                                  exec and httpGet
                                rule: has(self.exec) != has(self.httpGet)
                            name:
                              description: Name of the container. The name metastore
                                is reserved.
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              type: string
                              x-kubernetes-validations:
                              - message: sidecar name is metastore, which is reserved
                                  for the server's container
                                rule: self != 'metastore'
                            readinessProbe:
                              description: ReadinessProbe takes the member out of
                                the Service while it fails. Set it only if a policy
                                demands one.
                              properties:
                                exec:
                                  description: Exec runs a command in the container.
                                  properties:
                                    command:
                                      description: |-
                                        Command is the command line to execute inside the container, the working directory for the
                                        command  is root ('/') in the container's filesystem. The command is simply exec'd, it is
                                        not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use
                                        a shell, you need to explicitly call out to that shell.
                                        Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                      items:
                                        type: string
                                      type: array
                                      x-kubernetes-list-type: atomic
                                  type: object
                                httpGet:
                                  description: HTTPGet sends a request to the container.
                                  properties:
                                    path:
                                      description: Path to request. Defaults to /.
                                      type: string
                                    port:
                                      description: Port to connect to.
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                      x-kubernetes-validations:
                                      - messageExpression: '''httpGet.port is %s;
                                          must be between 1 and 65535''.format([self])'
                                        rule: self >= 1 && self <= 65535
                                  required:
                                  - port
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: a sidecar's probe must have exactly one of
                                  exec and httpGet
                                rule: has(self.exec) != has(self.httpGet)
                            resources:
                              description: Resources are the container's requests
                                and limits.
                              properties:
                                limits:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                    x-kubernetes-int-or-string: true
                                  description: Limits are the maximum resources that
                                    the container may use.
                                  type: object
                                requests:
                                  additionalProperties:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                    x-kubernetes-int-or-string: true
                                  description: Requests are the resources reserved
                                    for the container.
                                  type: object
                              type: object
                            volumeMounts:
                              description: VolumeMounts mounts volumes from podTemplate.spec.volumes.
                              items:
                                description: VolumeMount mounts a volume in a container.
                                properties:
                                  mountPath:
                                    description: MountPath is the absolute path in
                                      the container.
                                    maxLength: 256
                                    type: string
                                    x-kubernetes-validations:
                                    - messageExpression: '''mountPath is %s; must
                                        be an absolute path such as /etc/metastore/jwt''.format([self])'
                                      rule: self.matches('^(/[^/:]+)+/?$') && !self.matches('/[.][.]?(/|$)')
                                  name:
                                    description: Name of a volume in podTemplate.spec.volumes.
                                    maxLength: 63
                                    type: string
                                  readOnly:
                                    description: ReadOnly makes the mount read-only.
                                    type: boolean
                                  subPath:
                                    description: SubPath mounts only this path of
                                      the volume. Such a mount does not follow changes
                                      to a Secret or ConfigMap.
                                    maxLength: 256
                                    type: string
                                required:
                                - mountPath
                                - name
                                type: object
                              maxItems: 16
                              type: array
                              x-kubernetes-list-map-keys:
                              - mountPath
                              x-kubernetes-list-type: map
                          required:
                          - image
                          - name
                          type: object
                        maxItems: 4
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      terminationGracePeriodSeconds:
                        description: |-
                          TerminationGracePeriodSeconds is the time allowed for graceful shutdown, including leadership transfer
                          and flushing data. Defaults to 30.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.spec.terminationGracePeriodSeconds
                            is %s; must be between 5 and 3600''.format([self])'
                          rule: self >= 5 && self <= 3600
                      tolerations:
                        description: Tolerations of the members' pods.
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
                        type: array
                        x-kubernetes-list-type: atomic
                      topologySpreadConstraints:
                        description: |-
                          TopologySpreadConstraints replace the operator's defaults, which spread members over nodes and zones
                          where possible. An empty list disables the defaults. spec.requiredSpread applies regardless.
                        items:
                          description: TopologySpreadConstraint specifies how to spread
                            matching pods among the given topology.
                          properties:
                            labelSelector:
                              description: |-
                                LabelSelector is used to find matching pods.
                                Pods that match this label selector are counted to determine the number of pods
                                in their corresponding topology domain.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label
                                    selector requirements. The requirements are ANDed.
                                  items:
                                    description: |-
                                      A label selector requirement is a selector that contains values, a key, and an operator that
                                      relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the
                                          selector applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          operator represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: |-
                                          values is an array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. This array is replaced during a strategic
                                          merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                    map is equivalent to an element of matchExpressions, whose key field is "key", the
                                    operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            matchLabelKeys:
                              description: |-
                                MatchLabelKeys is a set of pod label keys to select the pods over which
                                spreading will be calculated. The keys are used to lookup values from the
                                incoming pod labels, those key-value labels are ANDed with labelSelector
                                to select the group of existing pods over which spreading will be calculated
                                for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector.
                                MatchLabelKeys cannot be set when LabelSelector isn't set.
                                Keys that don't exist in the incoming pod labels will
                                be ignored. A null or empty list means only match against labelSelector.

                                This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            maxSkew:
                              description: |-
                                MaxSkew describes the degree to which pods may be unevenly distributed.
                                When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference
                                between the number of matching pods in the target topology and the global minimum.
                                The global minimum is the minimum number of matching pods in an eligible domain
                                or zero if the number of eligible domains is less than MinDomains.
                                For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                                labelSelector spread as 2/2/1:
                                In this case, the global minimum is 1.
                                | zone1 | zone2 | zone3 |
                                |  P P  |  P P  |   P   |
                                - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2;
                                scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2)
                                violate MaxSkew(1).
                                - if MaxSkew is 2, incoming pod can be scheduled onto any zone.
                                When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence
                                to topologies that satisfy it.
                                It's a required field. Default value is 1 and 0 is not allowed.
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            minDomains:
                              description: |-
                                MinDomains indicates a minimum number of eligible domains.
                                When the number of eligible domains with matching topology keys is less than minDomains,
                                Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed.
                                And when the number of eligible domains with matching topology keys equals or greater than minDomains,
                                this value has no effect on scheduling.
                                As a result, when the number of eligible domains is less than minDomains,
                                scheduler won't schedule more than maxSkew Pods to those domains.
                                If value is nil, the constraint behaves as if MinDomains is equal to 1.
                                Valid values are integers greater than 0.
                                When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                                For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same
                                labelSelector spread as 2/2/2:
                                | zone1 | zone2 | zone3 |
                                |  P P  |  P P  |  P P  |
                                The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0.
                                In this situation, new pod with the same labelSelector cannot be scheduled,
                                because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones,
                                it will violate MaxSkew.
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            nodeAffinityPolicy:
                              description: |-
                                NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                                when calculating pod topology spread skew. Options are:
                                - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations.
                                - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                                If this value is nil, the behavior is equivalent to the Honor policy.
                              type: string
                            nodeTaintsPolicy:
                              description: |-
                                NodeTaintsPolicy indicates how we will treat node taints when calculating
                                pod topology spread skew. Options are:
                                - Honor: nodes without taints, along with tainted nodes for which the incoming pod
                                has a toleration, are included.
                                - Ignore: node taints are ignored. All nodes are included.

                                If this value is nil, the behavior is equivalent to the Ignore policy.
                              type: string
                            topologyKey:
                              description: |-
                                TopologyKey is the key of node labels. Nodes that have a label with this key
                                and identical values are considered to be in the same topology.
                                We consider each <key, value> as a "bucket", and try to put balanced number
                                of pods into each bucket.
                                We define a domain as a particular instance of a topology.
                                Also, we define an eligible domain as a domain whose nodes meet the requirements of
                                nodeAffinityPolicy and nodeTaintsPolicy.
                                e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology.
                                And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology.
                                It's a required field.
                              type: string
                            whenUnsatisfiable:
                              description: |-
                                WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy
                                the spread constraint.
                                - DoNotSchedule (default) tells the scheduler not to schedule it.
                                - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                                  but giving higher precedence to topologies that would help reduce the
                                  skew.
                                A constraint is considered "Unsatisfiable" for an incoming pod
                                if and only if every possible node assignment for that pod would violate
                                "MaxSkew" on some topology.
                                For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                                labelSelector spread as 3/1/1:
                                | zone1 | zone2 | zone3 |
                                | P P P |   P   |   P   |
                                If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled
                                to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies
                                MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler
                                won't make it *more* imbalanced.
                                It's a required field.
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      volumeMounts:
                        description: VolumeMounts mounts those volumes in the server's
                          container.
                        items:
                          description: VolumeMount mounts a volume in a container.
                          properties:
                            mountPath:
                              description: MountPath is the absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - messageExpression: '''mountPath is %s; must be an
                                  absolute path such as /etc/metastore/jwt''.format([self])'
                                rule: self.matches('^(/[^/:]+)+/?$') && !self.matches('/[.][.]?(/|$)')
                            name:
                              description: Name of a volume in podTemplate.spec.volumes.
                              maxLength: 63
                              type: string
                            readOnly:
                              description: ReadOnly makes the mount read-only.
                              type: boolean
                            subPath:
                              description: SubPath mounts only this path of the volume.
                                Such a mount does not follow changes to a Secret or
                                ConfigMap.
                              maxLength: 256
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                          x-kubernetes-validations:
                          - messageExpression: '''podTemplate.spec.volumeMounts has
                              mountPath %s; must not be above or below /var/lib/metastore,
                              /etc/metastore/members, /etc/metastore/tls or /metastore''.format([self.mountPath])'
                            rule: '!self.mountPath.matches(''^/((var/lib/metastore|etc/metastore/(members|tls)|metastore)(/.*)?|var|var/lib|etc|etc/metastore)/?$'')'
                        maxItems: 16
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Volumes adds volumes to the members' pods.
                        items:
                          description: Volume is an additional volume of the members'
                            pods.
                          properties:
                            configMap:
                              description: ConfigMap provides the keys of a ConfigMap
                                as files.
                              properties:
                                defaultMode:
                                  description: |-
                                    defaultMode is optional: mode bits used to set permissions on created files by default.
                                    Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511.
                                    YAML accepts both octal and decimal values, JSON requires decimal values for mode bits.
                                    Defaults to 0644.
                                    Directories within the path are not affected by this setting.
                                    This might be in conflict with other options that affect the file
                                    mode, like fsGroup, and the result can be other mode bits set.
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  description: |-
                                    defaultUser is Optional: The owner UID of the created files by default.
                                    The defaultUser field is only used as a fallback when the item-level user field is unset.
                                    (Alpha) This field requires the AtomicWriteVolumeUserFields feature gate to be enabled.
                                  format: int64
                                  type: integer
                                items:
                                  description: |-
                                    items if unspecified, each key-value pair in the Data field of the referenced
                                    ConfigMap will be projected into the volume as a file whose name is the
                                    key and content is the value. If specified, the listed keys will be
                                    projected into the specified paths, and unlisted keys will not be
                                    present. If a key is specified which is not present in the ConfigMap,
                                    the volume setup will error unless it is marked optional. Paths must be
                                    relative and may not contain the '..' path or start with '..'.
                                  items:
                                    description: Maps a string key to a path within
                                      a volume.
                                    properties:
                                      key:
                                        description: key is the key to project.
                                        type: string
                                      mode:
                                        description: |-
                                          mode is Optional: mode bits used to set permissions on this file.
                                          Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511.
                                          YAML accepts both octal and decimal values, JSON requires decimal values for mode bits.
                                          If not specified, the volume defaultMode will be used.
                                          This might be in conflict with other options that affect the file
                                          mode, like fsGroup, and the result can be other mode bits set.
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        description: |-
                                          path is the relative path of the file to map the key to.
                                          May not be an absolute path.
                                          May not contain the path element '..'.
                                          May not start with the string '..'.
                                        type: string
                                      user:
                                        description: |-
                                          user is Optional: The owner UID of the created file.
                                          If specified, the item-level user field takes precedence over defaultUser.
                                          (Alpha) This field requires the AtomicWriteVolumeUserFields feature gate to be enabled.
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                name:
                                  default: ""
                                  description: |-
                                    Name of the referent.
                                    This field is effectively required, but due to backwards compatibility is
                                    allowed to be empty. Instances of this type with an empty value here are
                                    almost certainly wrong.
                                    More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                  type: string
                                optional:
                                  description: optional specify whether the ConfigMap
                                    or its keys must be defined
                                  type: boolean
                              type: object
                              x-kubernetes-map-type: atomic
                            csi:
                              description: CSI is an inline volume, such as one of
                                the Secrets Store CSI driver.
                              properties:
                                driver:
                                  description: |-
                                    driver is the name of the CSI driver that handles this volume.
                                    Consult with your admin for the correct name as registered in the cluster.
                                  type: string
                                fsType:
                                  description: |-
                                    fsType to mount. Ex. "ext4", "xfs", "ntfs".
                                    If not provided, the empty value is passed to the associated CSI driver
                                    which will determine the default filesystem to apply.
                                  type: string
                                nodePublishSecretRef:
                                  description: |-
                                    nodePublishSecretRef is a reference to the secret object containing
                                    sensitive information to pass to the CSI driver to complete the CSI
                                    NodePublishVolume and NodeUnpublishVolume calls.
                                    This field is optional, and  may be empty if no secret is required. If the
                                    secret object contains more than one secret, all secret references are passed.
                                  properties:
                                    name:
                                      default: ""
                                      description: |-
                                        Name of the referent.
                                        This field is effectively required, but due to backwards compatibility is
                                        allowed to be empty. Instances of this type with an empty value here are
                                        almost certainly wrong.
                                        More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                                      type: string
                                  type: object
                                  x-kubernetes-map-type: atomic
                                readOnly:
                                  description: |-
                                    readOnly specifies a read-only configuration for the volume.
                                    Defaults to false (read/write).
                                  type: boolean
                                volumeAttributes:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    volumeAttributes stores driver-specific properties that are passed to the CSI
                                    driver. Consult your driver's documentation for supported values.
                                  type: object
                              required:
                              - driver
                              type: object
                            emptyDir:
                              description: EmptyDir is a directory that lasts as long
                                as the pod.
                              properties:
                                medium:
                                  description: |-
                                    medium represents what type of storage medium should back this directory.
                                    The default is "" which means to use the node's default medium.
                                    Must be an empty string (default) or Memory.
                                    More info: https://kubernetes.io/docs/concepts/storage/volumes#emptydir
                                  type: string
                                mode:
                                  description: |-
                                    mode specifies the permission bits for the emptyDir directory, in numeric
                                    notation (e.g., 0755, 01777). Must be a value between 0000 and 01777.
                                    If not specified, defaults to 0777.
                                    This might be in conflict with other options that affect the file
                                    mode, like fsGroup. If fsGroup is specified, the fsGroup permissions
                                    will override the mode specified here.
                                    This field has no effect on Windows.
                                    This field is alpha and requires EmptyDirVolumeMode featuregate to be enabled.
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                sizeLimit:
                                  anyOf:
                                  - type: integer
                                  - type: string
                                  description: |-
                                    sizeLimit is the total amount of local storage required for this EmptyDir volume.
                                    The size limit is also applicable for memory medium.
                                    The maximum usage on memory medium EmptyDir would be the minimum value between
                                    the SizeLimit specified here and the sum of memory limits of all containers in a pod.
                                    The default is nil which means that the limit is undefined.
                                    More info: https://kubernetes.io/docs/concepts/storage/volumes#emptydir
                                  pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                  x-kubernetes-int-or-string: true
                              type: object
                            name:
                              description: Name of the volume. The names data, members
                                and tls are reserved.
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              type: string
                              x-kubernetes-validations:
                              - messageExpression: '''volume name is %s; data, members
                                  and tls are reserved for the operator''.format([self])'
                                rule: '!(self in [''data'', ''members'', ''tls''])'
                            secret:
                              description: Secret provides the keys of a Secret as
                                files.
                              properties:
                                defaultMode:
                                  description: |-
                                    defaultMode is Optional: mode bits used to set permissions on created files by default.
                                    Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511.
                                    YAML accepts both octal and decimal values, JSON requires decimal values
                                    for mode bits. Defaults to 0644.
                                    Directories within the path are not affected by this setting.
                                    This might be in conflict with other options that affect the file
                                    mode, like fsGroup, and the result can be other mode bits set.
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                defaultUser:
                                  description: |-
                                    defaultUser is Optional: The owner UID of the created files by default.
                                    The defaultUser field is only used as a fallback when the item-level user field is unset.
                                    (Alpha) This field requires the AtomicWriteVolumeUserFields feature gate to be enabled.
                                  format: int64
                                  type: integer
                                items:
                                  description: |-
                                    items If unspecified, each key-value pair in the Data field of the referenced
                                    Secret will be projected into the volume as a file whose name is the
                                    key and content is the value. If specified, the listed keys will be
                                    projected into the specified paths, and unlisted keys will not be
                                    present. If a key is specified which is not present in the Secret,
                                    the volume setup will error unless it is marked optional. Paths must be
                                    relative and may not contain the '..' path or start with '..'.
                                  items:
                                    description: Maps a string key to a path within
                                      a volume.
                                    properties:
                                      key:
                                        description: key is the key to project.
                                        type: string
                                      mode:
                                        description: |-
                                          mode is Optional: mode bits used to set permissions on this file.
                                          Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511.
                                          YAML accepts both octal and decimal values, JSON requires decimal values for mode bits.
                                          If not specified, the volume defaultMode will be used.
                                          This might be in conflict with other options that affect the file
                                          mode, like fsGroup, and the result can be other mode bits set.
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      path:
                                        description: |-
                                          path is the relative path of the file to map the key to.
                                          May not be an absolute path.
                                          May not contain the path element '..'.
                                          May not start with the string '..'.
                                        type: string
                                      user:
                                        description: |-
                                          user is Optional: The owner UID of the created file.
                                          If specified, the item-level user field takes precedence over defaultUser.
                                          (Alpha) This field requires the AtomicWriteVolumeUserFields feature gate to be enabled.
                                        format: int64
                                        type: integer
                                    required:
                                    - key
                                    - path
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                optional:
                                  description: optional field specify whether the
                                    Secret or its keys must be defined
                                  type: boolean
                                secretName:
                                  description: |-
                                    secretName is the name of the secret in the pod's namespace to use.
                                    More info: https://kubernetes.io/docs/concepts/storage/volumes#secret
                                  type: string
                              type: object
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - messageExpression: '''volume %s must have exactly one
                              of secret, configMap, emptyDir and csi''.format([self.name])'
                            rule: '[has(self.secret), has(self.configMap), has(self.emptyDir),
                              has(self.csi)].filter(x, x).size() == 1'
                        maxItems: 16
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .volumeMounts
                      messageExpression: '''podTemplate.spec.volumeMounts has %s;
                        must name one of podTemplate.spec.volumes''.format([self.volumeMounts.filter(m,
                        !has(self.volumes) || !self.volumes.exists(v, v.name == m.name))[0].name])'
                      rule: '!has(self.volumeMounts) || self.volumeMounts.all(m, has(self.volumes)
                        && self.volumes.exists(v, v.name == m.name))'
                    - fieldPath: .sidecars
                      messageExpression: '''sidecar %s has volumeMounts that name
                        none of podTemplate.spec.volumes; it can mount only those''.format([self.sidecars.filter(s,
                        has(s.volumeMounts) && s.volumeMounts.exists(m, !has(self.volumes)
                        || !self.volumes.exists(v, v.name == m.name)))[0].name])'
                      rule: '!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts)
                        || s.volumeMounts.all(m, has(self.volumes) && self.volumes.exists(v,
                        v.name == m.name)))'
                type: object
              repair:
                description: Repair configures automatic repair after the loss of
                  a member, a node or quorum.
                properties:
                  gracePeriod:
                    description: |-
                      GracePeriod is how long a failure must last before the operator discards data, such as 30s or 5m.
                      Defaults to 30s for lost or corrupt data, and 5m for a lost node or lost quorum.
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''repair.gracePeriod is %s; must be a duration
                        such as 30s or 5m, between 1s and 24h''.format([self])'
                      rule: self.matches('^([0-9]+(h|m|s))+$') && duration(self) >=
                        duration('1s') && duration(self) <= duration('24h')
                  lostNode:
                    description: |-
                      LostNode determines what happens to a member whose node is unreachable. Wait (default) waits for the
                      node. Replace replaces the member and its volume. With either policy, a member whose volume is bound to
                      a deleted Node is considered lost.
                    enum:
                    - Wait
                    - Replace
                    type: string
                  mode:
                    description: |-
                      Mode determines what happens to a member whose data is lost or corrupt. Automatic (default) replaces it
                      if the others have quorum. Manual only reports it; a replacement is added once you remove it from the
                      cluster.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  quorumLoss:
                    description: |-
                      QuorumLoss determines what happens when quorum is permanently lost because too many members have lost
                      their data. Wait (default) waits for you to approve a recovery. Recover forces a new cluster from the
                      most up-to-date surviving member, losing any writes that only the lost members had.
                    enum:
                    - Wait
                    - Recover
                    type: string
                type: object
              replicaOf:
                description: |-
                  ReplicaOf makes the cluster a replica of etcd or of another cluster, to migrate without downtime or to
                  keep a standby. Until the promotion, the cluster has the source's users, and auth only tells the operator
                  their root password. Removing the field does not promote the replica. A promoted cluster that has it
                  without promote is Stalled until it is demoted.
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
              replicas:
                description: |-
                  Replicas is the number of voting members: 1, 3, 5 or 7. An even number
                  tolerates no more failures than the odd one below it.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''replicas is %s; must be 1, 3, 5 or 7''.format([self])'
                  rule: self in [1, 3, 5, 7]
              requiredSpread:
                description: |-
                  RequiredSpread requires that no node (Nodes) or no zone (Zones) runs so many members that its failure
                  loses quorum: at most 1 of 3, 2 of 5, or 3 of 7. That takes three nodes or zones. A pod that does not
                  fit stays Pending. If unset, spreading is only preferred.

                  It applies in addition to the rules in podTemplate, but replaces a DoNotSchedule constraint with the
                  same topologyKey. A change causes a rolling restart, and so does scaling to or from 5 or 7 members
                  while it is set.
                enum:
                - Nodes
                - Zones
                type: string
              resources:
                description: |-
                  Resources are the requests and limits of each member's container. RocksDB's memory and GOMEMLIMIT are
                  derived from the memory limit. A change causes a rolling restart.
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
              rocksdb:
                description: |-
                  RocksDB tunes the RocksDB engine. If unset, the settings are derived from the container's limits. A
                  change causes a rolling restart.
                properties:
                  blockCacheSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      BlockCacheSize is the memory for uncompressed blocks, indexes and filters. Defaults to 25% of the
                      container's memory.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.blockCacheSize is %s; must be
                        at least 1Mi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
                  bloomBitsPerKey:
                    description: BloomBitsPerKey is the size of the Bloom filters
                      in bits per key; 0 disables them. Defaults to 10.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.bloomBitsPerKey is %s; must be
                        between 0 and 32''.format([self])'
                      rule: self >= 0 && self <= 32
                  bytesPerSync:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      BytesPerSync is the number of bytes written to a file before writeback is started; 0 leaves writeback
                      to the kernel. Defaults to 1Mi.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.bytesPerSync is %s; must be between
                        0 and 1Gi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('0')) >= 0 &&
                        quantity(string(self)).compareTo(quantity('1Gi')) <= 0
                  compression:
                    description: Compression of RocksDB's files. Defaults to LZ4.
                    enum:
                    - None
                    - Snappy
                    - LZ4
                    - ZSTD
                    type: string
                  level0FileNumCompactionTrigger:
                    description: |-
                      Level0FileNumCompactionTrigger is the number of level-0 files that triggers a compaction. Defaults to
                      4.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0FileNumCompactionTrigger
                        is %s; must be between 1 and 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  level0SlowdownWritesTrigger:
                    description: |-
                      Level0SlowdownWritesTrigger is the number of level-0 files at which writes are throttled. Defaults to
                      20.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0SlowdownWritesTrigger is
                        %s; must be between 2 and 1000''.format([self])'
                      rule: self >= 2 && self <= 1000
                  level0StopWritesTrigger:
                    description: Level0StopWritesTrigger is the number of level-0
                      files at which writes stop. Defaults to 36.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0StopWritesTrigger is %s;
                        must be between 3 and 1000''.format([self])'
                      rule: self >= 3 && self <= 1000
                  maxBackgroundJobs:
                    description: |-
                      MaxBackgroundJobs is the maximum number of concurrent flushes and compactions. Defaults to one per CPU,
                      between 2 and 8.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxBackgroundJobs is %s; must
                        be between 2 and 64''.format([self])'
                      rule: self >= 2 && self <= 64
                  maxOpenFiles:
                    description: MaxOpenFiles is the maximum number of files that
                      RocksDB keeps open; -1 is unlimited. Defaults to 1024.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxOpenFiles is %s; must be -1
                        or between 64 and 1000000''.format([self])'
                      rule: self == -1 || (self >= 64 && self <= 1000000)
                  maxWriteBufferNumber:
                    description: MaxWriteBufferNumber is the maximum number of memtables,
                      including the active one. Defaults to 4.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxWriteBufferNumber is %s; must
                        be between 2 and 16''.format([self])'
                      rule: self >= 2 && self <= 16
                  profile:
                    description: |-
                      Profile Auto (default) derives every setting from the container's limits. Custom uses the settings
                      given here and derives the rest.
                    enum:
                    - Auto
                    - Custom
                    type: string
                  writeBufferSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      WriteBufferSize is the size of one memtable. Defaults to 1/32 of the container's memory, between 4Mi
                      and 64Mi.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.writeBufferSize is %s; must be
                        between 1Mi and 4Gi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
                        && quantity(string(self)).compareTo(quantity('4Gi')) <= 0
                type: object
                x-kubernetes-validations:
                - messageExpression: '''rocksdb.profile is %s but individual settings
                    are set; they are allowed only with profile Custom''.format([has(self.profile)
                    ? self.profile : ''Auto''])'
                  rule: (has(self.profile) && self.profile == 'Custom') || !(has(self.blockCacheSize)
                    || has(self.writeBufferSize) || has(self.maxWriteBufferNumber)
                    || has(self.maxBackgroundJobs) || has(self.bloomBitsPerKey) ||
                    has(self.compression) || has(self.maxOpenFiles) || has(self.level0FileNumCompactionTrigger)
                    || has(self.level0SlowdownWritesTrigger) || has(self.level0StopWritesTrigger)
                    || has(self.bytesPerSync))
                - messageExpression: '''rocksdb.level0SlowdownWritesTrigger is %s;
                    must be greater than level0FileNumCompactionTrigger, which is
                    %s''.format([has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20, has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger
                    : 4])'
                  rule: '(has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20) > (has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger
                    : 4)'
                - messageExpression: '''rocksdb.level0StopWritesTrigger is %s; must
                    be greater than level0SlowdownWritesTrigger, which is %s''.format([has(self.level0StopWritesTrigger)
                    ? self.level0StopWritesTrigger : 36, has(self.level0SlowdownWritesTrigger)
                    ? self.level0SlowdownWritesTrigger : 20])'
                  rule: '(has(self.level0StopWritesTrigger) ? self.level0StopWritesTrigger
                    : 36) > (has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20)'
              server:
                description: Server holds the settings common to both engines. A change
                  causes a rolling restart.
                properties:
                  autoCompaction:
                    description: AutoCompaction compacts old revisions automatically.
                      If unset, they are kept until a client compacts.
                    properties:
                      mode:
                        description: 'Mode is the unit of retention: time for Periodic,
                          revisions for Revision.'
                        enum:
                        - Periodic
                        - Revision
                        type: string
                      retention:
                        description: |-
                          Retention is how much history is kept: a duration such as 1h with mode Periodic, a
                          number of revisions such as 10000 with mode Revision.
                        maxLength: 32
                        type: string
                    required:
                    - mode
                    - retention
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .retention
                      messageExpression: '''server.autoCompaction.retention is %s;
                        with mode Periodic it must be a duration such as 1h or 30m''.format([self.retention])'
                      rule: self.mode != 'Periodic' || self.retention.matches('^([0-9]+(h|m|s))+$')
                    - fieldPath: .retention
                      messageExpression: '''server.autoCompaction.retention is %s;
                        with mode Revision it must be a number of revisions such as
                        10000''.format([self.retention])'
                      rule: self.mode != 'Revision' || self.retention.matches('^[1-9][0-9]{0,17}$')
                  config:
                    additionalProperties:
                      description: FlagValue is the value of a server flag, as it
                        would be written on a command line.
                      x-kubernetes-preserve-unknown-fields: true
                    description: |-
                      Config sets other server flags. Keys are flag names without leading dashes, such as max-request-bytes.
                      Values are strings, numbers, booleans or lists of strings. A change causes a rolling restart. If the
                      operator or the server rejects a setting, the members keep their previous settings, and the ConfigValid
                      condition says why.
                    maxProperties: 64
                    type: object
                  electionTimeoutMillis:
                    description: |-
                      ElectionTimeoutMillis is how long a follower waits without a heartbeat before it starts an election, in
                      milliseconds. It must be at least five times the heartbeat interval. Defaults to 1000.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.electionTimeoutMillis is %s; must
                        be between 50 and 50000''.format([self])'
                      rule: self >= 50 && self <= 50000
                  heartbeatIntervalMillis:
                    description: HeartbeatIntervalMillis is the leader's heartbeat
                      interval in milliseconds. Defaults to 100.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.heartbeatIntervalMillis is %s;
                        must be between 10 and 10000''.format([self])'
                      rule: self >= 10 && self <= 10000
                  quotaBackendBytes:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      QuotaBackendBytes is the data size at which the cluster raises the NOSPACE alarm and rejects writes. If
                      the volume cannot hold that much data plus the WAL, the operator lowers the quota and reports this in
                      the ConfigValid condition.

                      Defaults to 2Gi, or less for a small volume or, with engine Memory, a small memory limit. With
                      storage.autoGrow, it defaults to a third of the volume. The default grows with the volume. Members pick
                      up a new value when they restart, and are restarted for it only after a NOSPACE alarm, or
                      when quotaProtection is about to refuse writes.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''server.quotaBackendBytes is %s; must be
                        at least 16Mi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('16Mi')) >=
                        0
                  quotaProtection:
                    description: |-
                      QuotaProtection keeps the store writable near a quota: members refuse new keys and growth only under the
                      largest prefixes, compact history early, and disarm NOSPACE themselves. It is also the default for
                      keyspaces. Servers up to 0.3.0 ignore it. A change causes a rolling restart.
                    type: boolean
                  snapshotCount:
                    description: |-
                      SnapshotCount is the number of Raft entries after which the data is flushed and the Raft log is
                      truncated. Defaults to 10000.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.snapshotCount is %s; must be at
                        least 100''.format([self])'
                      rule: self >= 100
                type: object
                x-kubernetes-validations:
                - messageExpression: '''server.electionTimeoutMillis is %s; must be
                    at least 5 x heartbeatIntervalMillis, which is %s''.format([has(self.electionTimeoutMillis)
                    ? self.electionTimeoutMillis : 1000, has(self.heartbeatIntervalMillis)
                    ? self.heartbeatIntervalMillis : 100])'
                  rule: '(has(self.electionTimeoutMillis) ? self.electionTimeoutMillis
                    : 1000) >= 5 * (has(self.heartbeatIntervalMillis) ? self.heartbeatIntervalMillis
                    : 100)'
              service:
                description: Service customizes the client Service, for example to
                  reach it from outside the Kubernetes cluster.
                properties:
                  annotations:
                    additionalProperties:
                      description: AnnotationValue is the value of an annotation.
                      maxLength: 4096
                      type: string
                    description: |-
                      Annotations to add to the Service, for example to select an internal load balancer. The prefix metastore.io/
                      is reserved.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''service.annotations has %s; a key must
                        be a name of at most 63 letters, digits, dots, dashes and
                        underscores, with an optional prefix such as example.org/''.format([self.filter(k,
                        !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(k, !k.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''service.annotations has %s; the prefix
                        metastore.io/ is reserved for the operator''.format([self.filter(k,
                        k.matches(''^metastore[.]io/''))[0]])'
                      rule: '!self.exists(k, k.matches(''^metastore[.]io/''))'
                  loadBalancerSourceRanges:
                    description: LoadBalancerSourceRanges are the CIDRs that may connect
                      to the load balancer. If unset, all may.
                    items:
                      maxLength: 49
                      type: string
                      x-kubernetes-validations:
                      - messageExpression: '''service.loadBalancerSourceRanges has
                          %s; must be a CIDR such as 10.0.0.0/8''.format([self])'
                        rule: isCIDR(self)
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  type:
                    description: |-
                      Type of the Service: ClusterIP (default), NodePort or LoadBalancer. If the spec requires client TLS and
                      authentication, the Service gets this type only once they are in effect.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .loadBalancerSourceRanges
                  message: service.loadBalancerSourceRanges is set; it requires service.type
                    LoadBalancer
                  rule: '!has(self.loadBalancerSourceRanges) || has(self.type) &&
                    self.type == ''LoadBalancer'''
              storage:
                description: Storage configures each member's volume. Both engines
                  require one.
                properties:
                  allowShrink:
                    description: |-
                      AllowShrink replaces volumes that are larger than size, one member at a time, which requires at least three.
                      The data must fit in 75% of the quota that the smaller volumes allow.
                    type: boolean
                  autoGrow:
                    description: AutoGrow expands full volumes beyond size automatically.
                      Disabled if unset.
                    properties:
                      maxSize:
                        anyOf:
                        - type: integer
                        - type: string
                        description: |-
                          MaxSize is the limit for automatic expansion. Volumes grow by 50% at a time, when a member has stopped
                          because its volume is full. Unless server.quotaBackendBytes is set, they also grow when the quota is
                          reached and no space can be reclaimed, or, with server.quotaProtection, when live data takes 75% of it.
                        pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                        x-kubernetes-int-or-string: true
                    required:
                    - maxSize
                    type: object
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      Size of each volume. It can be increased if the storage class allows expansion. Lowering it reverts an
                      increase that the volumes did not get. Otherwise they keep their size, unless allowShrink is set.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''storage.size is %s; must be at least 256Mi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('256Mi')) >=
                        0
                  storageClassName:
                    description: |-
                      StorageClassName of the volumes. Defaults to the default StorageClass. Changing it replaces the members
                      one at a time, which requires at least three.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - size
                type: object
                x-kubernetes-validations:
                - fieldPath: .storageClassName
                  messageExpression: '''storage.storageClassName is %s and cannot
                    be unset; specify the class to migrate to''.format([has(oldSelf.storageClassName)
                    ? oldSelf.storageClassName : ''unset''])'
                  rule: has(self.storageClassName) || !has(oldSelf.storageClassName)
                - fieldPath: .autoGrow
                  messageExpression: '''storage.autoGrow.maxSize is %s; must be at
                    least storage.size, which is %s''.format([self.autoGrow.maxSize,
                    self.size])'
                  rule: '!has(self.autoGrow) || quantity(string(self.autoGrow.maxSize)).compareTo(quantity(string(self.size)))
                    >= 0'
                - fieldPath: .allowShrink
                  message: storage.allowShrink and storage.autoGrow are both set;
                    remove autoGrow until the volumes have been shrunk
                  rule: '!has(self.allowShrink) || !self.allowShrink || !has(self.autoGrow)'
              tls:
                description: TLS configures encryption of client and peer connections.
                  If unset, nothing is encrypted.
                properties:
                  client:
                    description: Client configures TLS for client connections. If
                      unset, they are not encrypted.
                    properties:
                      clientCertificates:
                        description: |-
                          ClientCertificates determines whether clients must present a certificate signed by the source's CA:
                          Ignored (default) or Required. It does not apply to plaintext clients in mode Permissive. With
                          authentication enabled, a client without a password is authenticated as its certificate's common name;
                          the name root has full access.
                        enum:
                        - Ignored
                        - Required
                        type: string
                      extraDNSNames:
                        description: |-
                          ExtraDNSNames are added to the members' certificate, for clients outside the Kubernetes cluster. Adding one
                          restarts no member. Not allowed with source.secretRef.
                        items:
                          maxLength: 253
                          type: string
                          x-kubernetes-validations:
                          - messageExpression: '''tls.client.extraDNSNames has %s;
                              must be a lower-case DNS name such as store.example.org;
                              use extraIPAddresses for addresses''.format([self])'
                            rule: self.matches('^([*][.])?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?[.])*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: set
                      extraIPAddresses:
                        description: ExtraIPAddresses are IPv4 or IPv6 addresses to
                          add, like extraDNSNames.
                        items:
                          maxLength: 45
                          type: string
                          x-kubernetes-validations:
                          - messageExpression: '''tls.client.extraIPAddresses has
                              %s; must be an IP address such as 192.0.2.1 or 2001:db8::1''.format([self])'
                            rule: isIP(self)
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: set
                      mode:
                        description: |-
                          Mode is Disabled (plaintext only), Required (TLS only) or Permissive (both). It can be changed at any
                          time; members pass through Permissive automatically. To avoid client errors, set Permissive first, then
                          migrate all clients, and only then set the final mode.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      operatorSecretRef:
                        description: |-
                          OperatorSecretRef references a Secret with the operator's client certificate (tls.crt and tls.key).
                          Allowed only with source.secretRef, and then required if clientCertificates is Required.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      source:
                        description: Source of the members' certificate. Required
                          unless mode is Disabled.
                        properties:
                          certManager:
                            description: |-
                              CertManager uses cert-manager to issue the certificates. The operator creates the Certificates with the
                              required DNS names.
                            properties:
                              issuerRef:
                                description: CertManagerIssuer is a cert-manager issuer.
                                  It must write its CA to the Secret's ca.crt.
                                properties:
                                  group:
                                    description: Group of the issuer. Defaults to
                                      cert-manager.io.
                                    maxLength: 253
                                    type: string
                                  kind:
                                    description: Kind of the issuer, such as ClusterIssuer.
                                      Defaults to Issuer.
                                    maxLength: 63
                                    type: string
                                  name:
                                    description: Name of the issuer.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            required:
                            - issuerRef
                            type: object
                          secretRef:
                            description: |-
                              SecretRef references a Secret with tls.crt, tls.key and ca.crt that you renew, for example with
                              cert-manager.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          selfSigned:
                            description: SelfSigned makes the operator generate a
                              CA for this cluster, and issue and renew the certificates.
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: source must have exactly one of selfSigned, secretRef
                            and certManager
                          rule: '[has(self.selfSigned), has(self.secretRef), has(self.certManager)].filter(x,
                            x).size() == 1'
                    required:
                    - mode
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''tls.client.mode is %s but tls.client.source
                        is not set; set one of selfSigned, secretRef and certManager''.format([self.mode])'
                      rule: self.mode == 'Disabled' || has(self.source)
                    - message: tls.client.operatorSecretRef is set but tls.client.source.secretRef
                        is not; with another source the operator provides its own
                        certificate
                      rule: '!has(self.operatorSecretRef) || has(self.source) && has(self.source.secretRef)'
                    - message: tls.client.clientCertificates is Required with source.secretRef
                        but tls.client.operatorSecretRef is not set; the operator
                        is a client too and needs a certificate signed by the ca.crt
                        of source.secretRef
                      rule: '!has(self.clientCertificates) || self.clientCertificates
                        != ''Required'' || !has(self.source) || !has(self.source.secretRef)
                        || has(self.operatorSecretRef)'
                    - message: tls.client.extraDNSNames or extraIPAddresses is set
                        with source.secretRef; the operator does not issue that certificate,
                        so add the names to it yourself
                      rule: '!has(self.extraDNSNames) && !has(self.extraIPAddresses)
                        || !has(self.source) || !has(self.source.secretRef)'
                  peer:
                    description: |-
                      Peer configures mutual TLS between members. If unset, peer connections are not encrypted, and any pod
                      that can reach port 2380 can act as a member, even with spec.auth, unless spec.networkPolicy blocks it.
                    properties:
                      mode:
                        description: |-
                          Mode is Disabled (plaintext only), Required (TLS only) or Permissive (both). It can be changed at any
                          time; members pass through Permissive automatically. Only Required demands a certificate from every
                          peer.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      source:
                        description: |-
                          Source of the members' certificate. Anyone with a certificate from the same CA can act as a member, so
                          use a dedicated CA that is separate from the client CA. Required unless mode is Disabled.
                        properties:
                          certManager:
                            description: |-
                              CertManager uses cert-manager to issue the certificates. The operator creates the Certificates with the
                              required DNS names.
                            properties:
                              issuerRef:
                                description: CertManagerIssuer is a cert-manager issuer.
                                  It must write its CA to the Secret's ca.crt.
                                properties:
                                  group:
                                    description: Group of the issuer. Defaults to
                                      cert-manager.io.
                                    maxLength: 253
                                    type: string
                                  kind:
                                    description: Kind of the issuer, such as ClusterIssuer.
                                      Defaults to Issuer.
                                    maxLength: 63
                                    type: string
                                  name:
                                    description: Name of the issuer.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            required:
                            - issuerRef
                            type: object
                          secretRef:
                            description: |-
                              SecretRef references a Secret with tls.crt, tls.key and ca.crt that you renew, for example with
                              cert-manager.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          selfSigned:
                            description: SelfSigned makes the operator generate a
                              CA for this cluster, and issue and renew the certificates.
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: source must have exactly one of selfSigned, secretRef
                            and certManager
                          rule: '[has(self.selfSigned), has(self.secretRef), has(self.certManager)].filter(x,
                            x).size() == 1'
                    required:
                    - mode
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''tls.peer.mode is %s but tls.peer.source
                        is not set; set one of selfSigned, secretRef and certManager''.format([self.mode])'
                      rule: self.mode == 'Disabled' || has(self.source)
                type: object
              update:
                description: Update configures how changes are rolled out to members.
                properties:
                  finishUpgrade:
                    description: |-
                      FinishUpgrade finalizes an upgrade when set to the version that all members run (status.version). This
                      enables that version's features and prevents a rollback. The field can stay set: a later upgrade is not
                      finalized until you change it.
                    maxLength: 128
                    type: string
                  minReadySeconds:
                    description: |-
                      MinReadySeconds is how long a restarted member must be ready before the next is restarted. Defaults to
                      0, or to 30 if the pod template has sidecars.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''update.minReadySeconds is %s; must be
                        between 0 and 3600''.format([self])'
                      rule: self >= 0 && self <= 3600
                  preUpdateBackup:
                    description: |-
                      PreUpdateBackup takes and retains a backup before any member is restarted with a new image. If the
                      backup fails, the update is blocked. Broken members are replaced without waiting for it.
                    properties:
                      activeDeadlineSeconds:
                        description: |-
                          ActiveDeadlineSeconds is the time from creation after which an unfinished backup fails. Defaults to
                          3600.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''activeDeadlineSeconds is %s; must
                            be between 10 and 604800''.format([self])'
                          rule: self >= 10 && self <= 604800
                      backoffLimit:
                        description: BackoffLimit is the number of retries after transient
                          failures. Defaults to 3.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''backoffLimit is %s; must be between
                            0 and 20''.format([self])'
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
                                - messageExpression: '''account is %s; must be 3 to
                                    24 lower-case letters and digits''.format([self])'
                                  rule: self.matches('^[a-z0-9]{3,}$')
                              caSecretRef:
                                description: CASecretRef references a Secret whose
                                  ca.crt is trusted in addition to the public CAs.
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
                                description: Container is the name of an existing
                                  container.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''container is %s; must be 3
                                    to 63 lower-case letters, digits and single dashes''.format([self])'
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
                                description: Endpoint is the URL of the account's
                                  Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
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
                                description: Proxy is the proxy through which Jobs
                                  and the archiver reach Azure.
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
                                    - message: proxy.url is not valid; must be a URL
                                        such as http://proxy.example.org:3128; use
                                        urlSecretRef for a URL with credentials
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
                              message: endpoint is not an https URL of Azure Blob
                                Storage; any other requires credentialsSecretRef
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
                                    3 lower-case letters, digits, dots, dashes and
                                    underscores''.format([self])'
                                  rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                              caSecretRef:
                                description: CASecretRef references a Secret whose
                                  ca.crt is trusted in addition to the public CAs.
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
                                description: Proxy is the proxy through which Jobs
                                  and the archiver reach Google Cloud.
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
                                    - message: proxy.url is not valid; must be a URL
                                        such as http://proxy.example.org:3128; use
                                        urlSecretRef for a URL with credentials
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
                              message: endpoint is not an https URL of Google Cloud
                                Storage; any other requires credentialsSecretRef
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
                                - messageExpression: '''bucket is %s; must be 3 to
                                    63 lower-case letters, digits, dots and dashes''.format([self])'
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
                                - messageExpression: '''endpoint is %s; must be a
                                    URL such as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                                  rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                              kmsKeyID:
                                description: KMSKeyID is the ID, alias or ARN of the
                                  key for aws:kms. If unset, the object store chooses.
                                maxLength: 2048
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''kmsKeyID is %s; must be the
                                    ID, alias or ARN of a key, such as alias/backups''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                              prefix:
                                description: Prefix is the key prefix for backups
                                  within the bucket. Defaults to none.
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
                                    - message: proxy.url is not valid; must be a URL
                                        such as http://proxy.example.org:3128; use
                                        urlSecretRef for a URL with credentials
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
                                - messageExpression: '''region is %s; must consist
                                    of letters, digits and dashes, such as eu-central-1''.format([self])'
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
                                description: Create creates the PVC if it does not
                                  exist. The operator never deletes it.
                                properties:
                                  size:
                                    anyOf:
                                    - type: integer
                                    - type: string
                                    description: Size of the volume.
                                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                                    x-kubernetes-int-or-string: true
                                    x-kubernetes-validations:
                                    - messageExpression: '''create.size is %s; must
                                        be at least 1Mi''.format([self])'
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
                                description: SubPath is the directory for backups
                                  within the volume. Defaults to the root.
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
                          rule: '(has(self.pvc) ? 1 : 0) + (has(self.objectStore)
                            ? 1 : 0) + (has(self.azureBlob) ? 1 : 0) + (has(self.gcs)
                            ? 1 : 0) == 1'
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
                        description: Resources are the requests and limits of the
                          backup container. Defaults to none.
                        properties:
                          limits:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                              x-kubernetes-int-or-string: true
                            description: Limits are the maximum resources that the
                              container may use.
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                              x-kubernetes-int-or-string: true
                            description: Requests are the resources reserved for the
                              container.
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
                          messageExpression: '''resources.requests.cpu is %s; must
                            be at most resources.limits.cpu, which is %s''.format([self.requests[''cpu''],
                            self.limits[''cpu'']])'
                          rule: '!has(self.limits) || !has(self.requests) || !(''cpu''
                            in self.limits) || !(''cpu'' in self.requests) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu''])))
                            <= 0'
                        - fieldPath: .limits
                          messageExpression: '''resources.limits.memory is %s; must
                            be at least 128Mi''.format([self.limits[''memory'']])'
                          rule: '!has(self.limits) || !(''memory'' in self.limits)
                            || quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                            >= 0'
                      scheduling:
                        description: Scheduling selects the nodes for the backup's
                          Jobs, and for a schedule's archiver.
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
                  strategy:
                    description: |-
                      Strategy determines how members are restarted after a change. RollingUpdate (default) restarts one at a
                      time, the leader last. OnDelete waits for you to delete the pods. Either way, a broken outdated pod is
                      replaced immediately.
                    enum:
                    - RollingUpdate
                    - OnDelete
                    type: string
                type: object
              version:
                description: |-
                  Version is the server version, used as the image tag. It can change by one minor version at a time, and
                  be rolled back until the upgrade is finished. If unset, operator upgrades do not change it. Removing
                  the field during a rollout returns members to the previous version.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - messageExpression: '''version is %s; must be a version such as 1.2.3
                    or v1.2.3-rc.1''.format([self])'
                  rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+([-.][0-9A-Za-z.-]+)?$')
            required:
            - replicas
            - storage
            type: object
            x-kubernetes-validations:
            - fieldPath: .rocksdb
              messageExpression: '''engine is %s but rocksdb is set; rocksdb is allowed
                only with engine RocksDB''.format([self.engine])'
              rule: '!has(self.rocksdb) || self.engine == ''RocksDB'''
            - fieldPath: .version
              messageExpression: '''image is %s and version is %s; version cannot
                be set if the image has a tag or digest''.format([self.image, self.version])'
              rule: '!has(self.image) || !has(self.version) || !self.image.matches(''(:[^/]+|@[^/]+)$'')'
            - fieldPath: .server
              messageExpression: '''server.quotaBackendBytes is %s; must be at most
                storage.size, which is %s''.format([self.server.quotaBackendBytes,
                self.storage.size])'
              rule: '!has(self.server) || !has(self.server.quotaBackendBytes) || quantity(string(self.server.quotaBackendBytes)).compareTo(quantity(string(self.storage.size)))
                <= 0'
            - fieldPath: .bootstrap
              messageExpression: '''bootstrap %s and cannot be changed; this cluster
                of %s members has already been created''.format([has(oldSelf.bootstrap)
                ? ''was set'' : ''was not set'', self.replicas])'
              rule: has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap)
                || self.bootstrap == oldSelf.bootstrap)
            - fieldPath: .deletionPolicy
              messageExpression: '''deletionPolicy is %s but deletionBackup is not
                set; set it to configure the final backup''.format([self.deletionPolicy])'
              rule: '!has(self.deletionPolicy) || self.deletionPolicy != ''BackupThenDelete''
                || has(self.deletionBackup)'
            - fieldPath: .replicaOf
              messageExpression: '''replicaOf.credentialsSecretRef is %s but auth
                is not set; a replica has the users of its source, so set auth to
                a Secret with that root password''.format([self.replicaOf.credentialsSecretRef.name])'
              rule: '!has(self.replicaOf) || !has(self.replicaOf.credentialsSecretRef)
                || has(self.auth)'
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
              consider a new object ready.
            properties:
              alarms:
                description: Alarms lists the active alarms.
                items:
                  description: AlarmStatus is an active alarm.
                  properties:
                    member:
                      description: Member is the affected member's pod, if it has
                        one.
                      type: string
                    memberID:
                      description: MemberID is the hexadecimal ID of the affected
                        member, or 0 for a cluster-wide alarm.
                      type: string
                    type:
                      description: |-
                        AlarmType is the type of an etcd alarm. NOSPACE: the data has reached the quota, and puts are rejected.
                        CORRUPT: the members' data is inconsistent, and reads and writes are rejected.
                      enum:
                      - NOSPACE
                      - CORRUPT
                      type: string
                  required:
                  - memberID
                  - type
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              architectures:
                description: |-
                  Architectures lists the CPU architectures that new pods may run on, unless spec.podTemplate overrides
                  it. Empty allows all.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              auth:
                description: Auth is the state of authentication, if it is enabled
                  or requested.
                properties:
                  enabled:
                    description: Enabled is true if authentication is enabled.
                    type: boolean
                required:
                - enabled
                type: object
              clusterID:
                description: ClusterID is the hexadecimal cluster ID. It changes only
                  with an in-place restore.
                type: string
              conditions:
                description: |-
                  Conditions of the cluster. Ready is True when the cluster is serving and matches its spec. Stalled is
                  True while it needs manual intervention. Their messages give the details.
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
              defaultImage:
                description: |-
                  DefaultImage is used if the spec sets neither version nor image. It is the operator's default at first,
                  and then the image of the last fully rolled out spec.version, which keeps it while that version is set.
                type: string
              effectiveTuning:
                description: EffectiveTuning holds the memory settings derived from
                  the spec and the container's limits.
                properties:
                  confirmedBy:
                    description: ConfirmedBy is the number of members that report
                      these settings.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  goMemLimitBytes:
                    description: GoMemLimitBytes is the soft limit of the Go heap,
                      as in GOMEMLIMIT.
                    format: int64
                    type: integer
                  quotaBackendBytes:
                    description: QuotaBackendBytes is the data size at which puts
                      are rejected.
                    format: int64
                    type: integer
                  rocksdb:
                    description: RocksDB holds the effective values of spec.rocksdb.
                      Unset with engine Memory.
                    properties:
                      blockCacheBytes:
                        format: int64
                        type: integer
                      bloomBitsPerKey:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      bytesPerSync:
                        format: int64
                        type: integer
                      compression:
                        description: RocksDBCompression is the compression of RocksDB's
                          files.
                        enum:
                        - None
                        - Snappy
                        - LZ4
                        - ZSTD
                        type: string
                      level0FileNumCompactionTrigger:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      level0SlowdownWritesTrigger:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      level0StopWritesTrigger:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      maxBackgroundJobs:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      maxOpenFiles:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      maxWriteBufferNumber:
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      writeBufferBytes:
                        format: int64
                        type: integer
                    required:
                    - blockCacheBytes
                    - bloomBitsPerKey
                    - bytesPerSync
                    - compression
                    - level0FileNumCompactionTrigger
                    - level0SlowdownWritesTrigger
                    - level0StopWritesTrigger
                    - maxBackgroundJobs
                    - maxOpenFiles
                    - maxWriteBufferNumber
                    - writeBufferBytes
                    type: object
                type: object
              featureLevel:
                description: |-
                  FeatureLevel is the cluster's feature level. Members cannot run a version that does not support it. The
                  UpgradeFinished condition shows whether a higher one is available.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              groups:
                description: Groups is the state of Raft group balancing. It is set
                  only if spec.keyspaces.maxGroups is 2 or more.
                properties:
                  count:
                    description: Count is the number of Raft groups, or 0 if unknown.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  lastChange:
                    description: LastChange describes the last group addition or keyspace
                      move.
                    type: string
                  lastChangeTime:
                    description: LastChangeTime is when the groups last changed.
                    format: date-time
                    type: string
                  message:
                    description: Message explains reason in human-readable form.
                    type: string
                  reason:
                    description: Reason is a CamelCase summary of the balancing state.
                    type: string
                type: object
              image:
                description: Image is the server image of new pods.
                type: string
              lastBackup:
                description: LastBackup is the latest complete backup, even if its
                  MetaStoreBackup was deleted.
                properties:
                  completedAt:
                    description: CompletedAt is when the backup completed.
                    format: date-time
                    type: string
                  location:
                    description: Location is the URL of the artifact.
                    type: string
                  name:
                    description: Name of the MetaStoreBackup.
                    type: string
                  revision:
                    description: Revision is the latest revision in the backup.
                    format: int64
                    type: integer
                  storedBytes:
                    description: StoredBytes is the stored size of the backup.
                    format: int64
                    type: integer
                required:
                - completedAt
                - name
                - revision
                type: object
              leader:
                description: Leader is the pod of the Raft leader.
                type: string
              lostQuorum:
                description: LostQuorum summarizes the state of the members. It is
                  set only while there is no quorum.
                properties:
                  lost:
                    description: Lost is the number of members known to have lost
                      their data.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  members:
                    description: Members is the total number of members.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  silent:
                    description: Silent is the number of members that do not respond
                      but may still have data.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  survivor:
                    description: Survivor is the member that a recovery would force
                      a new cluster from, if there is one.
                    type: string
                required:
                - lost
                - members
                - silent
                type: object
              members:
                description: Members has an entry for each member and each pod.
                items:
                  description: MemberStatus is the observed state of one member.
                  properties:
                    appliedIndex:
                      description: AppliedIndex is the index of the member's last
                        applied Raft entry.
                      format: int64
                      type: integer
                    dbSizeBytes:
                      description: DBSizeBytes is the size of the member's data.
                      format: int64
                      type: integer
                    health:
                      description: |-
                        Health is True if the member responds and its pod is ready, and Unknown if the operator cannot reach
                        it.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    id:
                      description: ID is the hexadecimal member ID.
                      type: string
                    lag:
                      description: Lag is the number of entries that the member is
                        behind the highest reported commit index.
                      format: int64
                      type: integer
                    name:
                      description: Name of the member, which is the name of its pod.
                      type: string
                    node:
                      description: Node is the node that runs the pod.
                      type: string
                    pod:
                      description: Pod is the member's pod, if it exists.
                      type: string
                    ready:
                      description: Ready is true if the pod is ready.
                      type: boolean
                    revision:
                      description: Revision of the pod's template, as in the pod's
                        label controller-revision-hash.
                      type: string
                    role:
                      description: MemberRole is a member's role in the Raft group.
                      enum:
                      - Leader
                      - Follower
                      - Learner
                      - Unknown
                      type: string
                    version:
                      description: Version of the server that the member runs.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedGeneration:
                description: |-
                  ObservedGeneration is the last generation of the spec that the operator has acted
                  on.
                format: int64
                type: integer
              operation:
                description: Operation is the operation in progress, if any.
                properties:
                  deadline:
                    description: Deadline is when a wait times out and Stalled becomes
                      True.
                    format: date-time
                    type: string
                  member:
                    description: Member is the pod that the current step concerns.
                    type: string
                  reason:
                    description: Reason explains the current step, or what the operator
                      is waiting for.
                    type: string
                  startedAt:
                    description: StartedAt is when the step or wait started.
                    format: date-time
                    type: string
                  step:
                    description: Step is the CamelCase name of the current step.
                    type: string
                  type:
                    description: |-
                      Type is the kind of the operation, such as Roll for restarting members or ScaleOut
                      for adding them.
                    type: string
                required:
                - type
                type: object
              readyReplicas:
                description: ReadyReplicas is the number of member pods that are ready.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              recovery:
                description: Recovery describes the last recovery from quorum loss.
                properties:
                  allowedBy:
                    description: 'AllowedBy is what approved the recovery: Annotation
                      or Spec.'
                    type: string
                  candidates:
                    description: |-
                      Candidates is the state of each member at the start of the recovery. The one with the most up-to-date
                      Raft log is chosen.
                    items:
                      description: RecoveryCandidate is one member of a cluster that
                        has lost its quorum.
                      properties:
                        answers:
                          description: Answers is true if the member responded.
                          type: boolean
                        committedIndex:
                          description: CommittedIndex is the member's commit index.
                          format: int64
                          type: integer
                        finding:
                          description: Finding says why the member is lost. Empty
                            if it may come back.
                          type: string
                        logIndex:
                          description: LogIndex is the index of the member's last
                            Raft log entry.
                          format: int64
                          type: integer
                        logTerm:
                          description: LogTerm is the term of the member's last Raft
                            log entry.
                          format: int64
                          type: integer
                        member:
                          description: Member is the name of the member's pod.
                          type: string
                      required:
                      - answers
                      - member
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - member
                    x-kubernetes-list-type: map
                  startedAt:
                    description: StartedAt is when the recovery started.
                    format: date-time
                    type: string
                  survivor:
                    description: Survivor is the member that the new cluster was forced
                      from.
                    type: string
                  word:
                    description: Word is an ID that keeps the survivor from running
                      this recovery twice.
                    type: string
                required:
                - allowedBy
                - startedAt
                - survivor
                - word
                type: object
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
              replicas:
                description: Replicas is the number of member pods that exist.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              revision:
                description: Revision is the highest key-value revision that a member
                  has reported.
                format: int64
                type: integer
              selector:
                description: Selector is the label selector of the member pods, for
                  autoscalers.
                type: string
              tls:
                description: TLS holds the modes and certificates in use. Unset without
                  TLS.
                properties:
                  administrators:
                    description: |-
                      Administrators is true if managing keyspaces requires the admin certificate (admin.crt in the members'
                      Secret) or the root role.
                    type: boolean
                  certificates:
                    description: Certificates in use, by name.
                    items:
                      description: CertificateStatus is one certificate in use.
                      properties:
                        name:
                          description: |-
                            Name is client or peer for the members' certificates on those ports, operator for the operator's client
                            certificate, and client-ca or peer-ca for CAs that the operator generated.
                          type: string
                        notAfter:
                          description: NotAfter is when the certificate expires.
                          format: date-time
                          type: string
                      required:
                      - name
                      - notAfter
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  modes:
                    description: Modes are the TLS modes of the current pod template.
                    properties:
                      client:
                        description: Client is the mode of the client port.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      peer:
                        description: Peer is the mode of the peer port.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                    type: object
                type: object
              version:
                description: Version is the oldest server version that a member runs.
                maxLength: 128
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; must be at most 50 lower-case
            letters, digits and dashes, start with a letter, and not end in -peers:
            Services and pods are named after it''.format([self.metadata.name])'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name)
            <= 50 && !self.metadata.name.endsWith('-peers')
        - messageExpression: '''metadata.name is %s; must not end in -keyspaces: that
            suffix is reserved for the keyspace Services of other clusters''.format([self.metadata.name])'
          optionalOldSelf: true
          rule: oldSelf.hasValue() || !self.metadata.name.endsWith('-keyspaces')
        - fieldPath: .spec.version
          messageExpression: '''version is %s, and the members run %s; must be within
            one minor version of that: change one minor version at a time''.format([self.spec.version,
            self.status.version])'
          rule: '!has(self.spec.version) || has(oldSelf.spec.version) && self.spec.version
            == oldSelf.spec.version || !has(self.status) || !has(self.status.version)
            || !self.status.version.matches(''^[0-9]+[.][0-9]+[.]'') || [(self.spec.version.startsWith(''v'')
            ? self.spec.version.substring(1) : self.spec.version).split(''.'')].all(to,
            [self.status.version.split(''.'')].all(is, int(to[0]) == int(is[0]) &&
            int(to[1]) >= int(is[1]) - 1 && int(to[1]) <= int(is[1]) + 1))'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
