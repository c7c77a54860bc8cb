---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: metastorerestores.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - all
    kind: MetaStoreRestore
    listKind: MetaStoreRestoreList
    plural: metastorerestores
    shortNames:
    - msr
    singular: metastorerestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.keyspaceName
      name: Keyspace
      priority: 1
      type: string
    - jsonPath: .spec.mode
      name: Mode
      type: string
    - jsonPath: .status.restoredUntil.time
      name: Until
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Complete")].status
      name: Complete
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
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
          MetaStoreRestore is a one-time restore of a cluster or keyspace from a backup. It ends as Complete or
          Failed.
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
            description: MetaStoreRestoreSpec specifies the source and target of a
              restore.
            properties:
              allowForeignCluster:
                description: |-
                  AllowForeignCluster allows a backup with a different cluster ID: one from another cluster, or from this
                  cluster before an earlier restore.
                type: boolean
              clusterName:
                description: |-
                  ClusterName is the MetaStoreCluster to restore, in the same namespace. With mode NewCluster, you may
                  create the restore before or after the cluster. Required except with mode Keyspace.
                maxLength: 50
                minLength: 1
                type: string
              confirmClusterName:
                description: |-
                  ConfirmClusterName must equal clusterName with modes InPlace and ForceNewCluster, because they discard
                  data.
                maxLength: 50
                type: string
              confirmKeyspaceName:
                description: |-
                  ConfirmKeyspaceName must equal keyspaceName, because the keyspace's current data is discarded. Not
                  required if the keyspace references this restore in spec.bootstrap.restore.
                maxLength: 100
                type: string
              encryption:
                description: |-
                  Encryption is required for an encrypted source. Its Secret needs an "identity" entry. Defaults to the
                  encryption of source.backupRef or source.scheduleRef.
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
              keyspaceName:
                description: |-
                  KeyspaceName is the MetaStoreKeyspace to restore with mode Keyspace, in the same
                  namespace. You may create the restore before or after it.
                maxLength: 100
                minLength: 1
                type: string
              mode:
                description: |-
                  Mode NewCluster initializes a new cluster that references this restore in spec.bootstrap.restore.
                  InPlace stops a cluster and replaces its data; the old data stays on the volumes until the restored
                  cluster serves. ForceNewCluster recovers from quorum loss using the most up-to-date surviving member
                  instead of a backup. Keyspace replaces the contents of one keyspace, while all keyspaces keep serving.
                enum:
                - NewCluster
                - InPlace
                - ForceNewCluster
                - Keyspace
                type: string
              preRestoreBackup:
                description: |-
                  PreRestoreBackup is where the current data is backed up before an InPlace restore, which waits for that
                  backup to succeed. With an encrypted source, this backup is encrypted too, and the Secret needs a
                  "recipients" entry.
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
              resources:
                description: |-
                  Resources are the requests and limits of the restore's Jobs and of the pre-restore backup. The Jobs
                  default to the members' resources if the cluster is in the same namespace, and otherwise to none.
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
              revisionBump:
                description: |-
                  RevisionBump is added to the backup's revision, and older revisions are marked as compacted, so that
                  clients of the old cluster never see the revision decrease. 0 keeps the revision and history, and is
                  not allowed with mode InPlace. In that mode, the operator raises the bump if a non-default keyspace's
                  revision could otherwise decrease. Defaults to 1000000000.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''revisionBump is %s; must be between 0 and
                    1000000000000''.format([self])'
                  rule: self >= 0 && self <= 1000000000000
              scheduling:
                description: |-
                  Scheduling selects the nodes for the Job that verifies the backup or loads a keyspace. Jobs that mount a
                  member's volume are scheduled like that member.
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
              source:
                description: Source is the backup to restore. Required except with
                  mode ForceNewCluster.
                properties:
                  artifact:
                    description: |-
                      Artifact is a stored backup without a MetaStoreBackup in this namespace, or a change archive if until
                      is set.
                    properties:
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
                      name:
                        description: |-
                          Name is the backup's directory below the destination's subPath or prefix: NAMESPACE/CLUSTER/BACKUP/ID.
                          ID may be omitted if only one backup matches. A change archive requires the full name.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''artifact.name is %s; must be a relative
                            path such as apps/store/nightly-1''.format([self])'
                          rule: '!self.matches(''(^|/)[.]{0,2}(/|$)|[[:cntrl:]]'')'
                    required:
                    - destination
                    - name
                    type: object
                  backupRef:
                    description: BackupRef is a MetaStoreBackup in the same namespace.
                    properties:
                      name:
                        description: Name of the MetaStoreBackup.
                        maxLength: 100
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  etcdSnapshot:
                    description: |-
                      EtcdSnapshot is a file written by `etcdctl snapshot save`, from etcd v3.5 to v3.7
                      or MetaStore.
                    properties:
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
                      file:
                        description: File is the path of the snapshot below the destination's
                          subPath or prefix.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''etcdSnapshot.file is %s; must be a
                            relative path such as etcd/snapshot.db''.format([self])'
                          rule: '!self.matches(''(^|/)[.]{0,2}(/|$)|[[:cntrl:]]'')'
                    required:
                    - destination
                    - file
                    type: object
                  scheduleRef:
                    description: |-
                      ScheduleRef is a MetaStoreBackupSchedule with spec.changes in the same namespace. Its change archive is
                      restored up to spec.until.
                    properties:
                      name:
                        description: Name of the MetaStoreBackupSchedule.
                        maxLength: 52
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                type: object
                x-kubernetes-validations:
                - messageExpression: '''source has %s fields set; must have exactly
                    one of backupRef, scheduleRef, artifact and etcdSnapshot''.format([[has(self.backupRef),
                    has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x,
                    x).size()])'
                  rule: '[has(self.backupRef), has(self.scheduleRef), has(self.artifact),
                    has(self.etcdSnapshot)].filter(x, x).size() == 1'
              sourceKeyspace:
                description: |-
                  SourceKeyspace is the keyspace in the backup to restore with mode Keyspace, by the name that `metastore
                  keyspace list` shows. Defaults to the target keyspace, or to the only keyspace in a tenant's or etcd's backup.
                maxLength: 63
                type: string
                x-kubernetes-validations:
                - messageExpression: '''sourceKeyspace is %s; must consist of lower-case
                    letters, digits and hyphens''.format([self])'
                  rule: self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
              until:
                description: |-
                  Until is the target of a point-in-time recovery. With source.scheduleRef, it defaults to the latest
                  time. With source.artifact, the artifact must be a change archive.
                properties:
                  keyspace:
                    description: |-
                      Keyspace is the keyspace that revision refers to, as named in the cluster. Defaults to the default
                      keyspace. Not allowed with mode Keyspace, which uses the source keyspace.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''until.keyspace is %s; must consist of
                        lower-case letters, digits and hyphens''.format([self])'
                      rule: self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
                  revision:
                    description: |-
                      Revision is the keyspace revision to restore. If it occurred more than once because of an earlier
                      restore, the restore fails and lists the times; set time as well to select the last occurrence up to
                      that time.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''until.revision is %s; must be at least
                        1''.format([self])'
                      rule: self >= 1
                  time:
                    description: |-
                      Time is an RFC 3339 timestamp with a time zone, such as 2026-03-01T14:02:00+01:00 or
                      2026-03-01T13:02:00Z, or the word latest. The last recovery point at or before that time is restored.
                    maxLength: 40
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''until.time is %s; must be a timestamp
                        with a time zone, such as 2026-03-01T14:02:00+01:00 or 2026-03-01T13:02:00Z,
                        or latest''.format([self])'
                      rule: self == 'latest' || self.matches('^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$')
                    - messageExpression: '''until.time is %s; that month has no such
                        day''.format([self])'
                      rule: '!self.matches(''^([0-9]{4}-(02-3|(04|06|09|11)-31)|[0-9]{2}([02468][1235679]|[13579][01345789])-02-29)'')'
                type: object
                x-kubernetes-validations:
                - message: until has neither time nor revision; set one or both
                  rule: has(self.time) || has(self.revision)
                - fieldPath: .time
                  message: until.time is latest; with until.revision it must be a
                    timestamp or unset
                  rule: '!has(self.revision) || !has(self.time) || self.time != ''latest'''
                - fieldPath: .keyspace
                  message: until.keyspace is set; it requires until.revision, because
                    a time is the same for all keyspaces
                  rule: '!has(self.keyspace) || has(self.revision)'
            required:
            - mode
            type: object
            x-kubernetes-validations:
            - messageExpression: '''the spec of the restore of %s cannot be changed;
                create another restore''.format([has(oldSelf.clusterName) ? oldSelf.clusterName
                : oldSelf.keyspaceName])'
              rule: self == oldSelf
            - fieldPath: .clusterName
              messageExpression: '''clusterName is not set; it is required with mode
                %s''.format([self.mode])'
              reason: FieldValueRequired
              rule: self.mode == 'Keyspace' || has(self.clusterName)
            - fieldPath: .clusterName
              message: clusterName or confirmClusterName is set; they are not allowed
                with mode Keyspace, which requires keyspaceName
              rule: self.mode != 'Keyspace' || !has(self.clusterName) && !has(self.confirmClusterName)
            - fieldPath: .keyspaceName
              messageExpression: '''keyspaceName is %s; it is required with mode Keyspace
                and not allowed with other modes, and mode is %s''.format([has(self.keyspaceName)
                ? self.keyspaceName : ''not set'', self.mode])'
              rule: has(self.keyspaceName) == (self.mode == 'Keyspace')
            - fieldPath: .confirmKeyspaceName
              messageExpression: '''confirmKeyspaceName is %s; must equal keyspaceName,
                which is %s: the current data of the keyspace is discarded''.format([self.confirmKeyspaceName,
                has(self.keyspaceName) ? self.keyspaceName : ''not set''])'
              rule: '!has(self.confirmKeyspaceName) || has(self.keyspaceName) && self.confirmKeyspaceName
                == self.keyspaceName'
            - fieldPath: .sourceKeyspace
              messageExpression: '''mode is %s; sourceKeyspace is allowed with mode
                Keyspace only''.format([self.mode])'
              rule: self.mode == 'Keyspace' || !has(self.sourceKeyspace)
            - fieldPath: .revisionBump
              message: revisionBump is set; it is not allowed with mode Keyspace,
                where revisions keep increasing automatically
              rule: self.mode != 'Keyspace' || !has(self.revisionBump)
            - fieldPath: .confirmClusterName
              messageExpression: '''confirmClusterName is %s; with mode %s it must
                be %s: the current data of the cluster is discarded''.format([has(self.confirmClusterName)
                ? self.confirmClusterName : ''not set'', self.mode, self.clusterName])'
              rule: self.mode in ['NewCluster', 'Keyspace'] || !has(self.clusterName)
                || has(self.confirmClusterName) && self.confirmClusterName == self.clusterName
            - fieldPath: .source
              messageExpression: '''source is %s; it is required with modes NewCluster,
                InPlace and Keyspace and not allowed with ForceNewCluster, and mode
                is %s''.format([has(self.source) ? ''set'' : ''not set'', self.mode])'
              rule: has(self.source) == (self.mode != 'ForceNewCluster')
            - fieldPath: .preRestoreBackup
              messageExpression: '''mode is %s; preRestoreBackup is allowed with mode
                InPlace only''.format([self.mode])'
              rule: self.mode == 'InPlace' || !has(self.preRestoreBackup)
            - messageExpression: '''mode is %s; revisionBump and encryption are not
                allowed with it, because no backup is read''.format([self.mode])'
              rule: self.mode != 'ForceNewCluster' || !has(self.revisionBump) && !has(self.encryption)
            - fieldPath: .revisionBump
              messageExpression: '''revisionBump is %s; must be at least 1 with mode
                InPlace: watchers must not see the revision decrease''.format([self.revisionBump])'
              rule: self.mode != 'InPlace' || !has(self.revisionBump) || self.revisionBump
                > 0
            - fieldPath: .allowForeignCluster
              messageExpression: '''mode is %s; allowForeignCluster is allowed with
                mode InPlace only''.format([self.mode])'
              rule: self.mode == 'InPlace' || !has(self.allowForeignCluster)
            - fieldPath: .until
              message: until is set; it requires source.scheduleRef, or a change archive
                in source.artifact
              rule: '!has(self.until) || has(self.source) && (has(self.source.scheduleRef)
                || has(self.source.artifact))'
            - fieldPath: .until
              message: 'until.keyspace is set; it is not allowed with mode Keyspace,
                where the revision refers to the source keyspace: use sourceKeyspace'
              rule: self.mode != 'Keyspace' || !has(self.until) || !has(self.until.keyspace)
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
              consider a new object ready.
            properties:
              completedAt:
                description: CompletedAt is when the restore became Complete or Failed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Conditions of the restore. Complete or Failed eventually becomes True. The message of Ready reports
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
              manifest:
                description: Manifest describes the source backup. It is set once
                  the backup is verified.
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
              restoredUntil:
                description: |-
                  RestoredUntil is the recovery point chosen from a change archive. It is set once the archive is
                  verified.
                properties:
                  keyspace:
                    description: Keyspace is the keyspace that revision refers to,
                      by its name in the archive.
                    type: string
                  revision:
                    description: Revision is the keyspace's revision at the recovery
                      point.
                    format: int64
                    type: integer
                  time:
                    description: Time is the timestamp of the recovery point.
                    format: date-time
                    type: string
                required:
                - time
                type: object
              revision:
                description: Revision is the initial revision of the restored cluster
                  or keyspace.
                format: int64
                type: integer
              startedAt:
                description: StartedAt is when the restore started.
                format: date-time
                type: string
              steps:
                description: Steps lists the steps that have started, in order.
                items:
                  description: RestoreStep is one step of a restore.
                  properties:
                    completedAt:
                      description: CompletedAt is when the step finished. Unset while
                        it is running.
                      format: date-time
                      type: string
                    name:
                      description: RestoreStepName is the name of one step of a restore.
                      type: string
                    startedAt:
                      description: StartedAt is when the step started.
                      format: date-time
                      type: string
                  required:
                  - name
                  - startedAt
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; must be at most 50 characters:
            Jobs are named after it''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 50
    served: true
    storage: true
    subresources:
      status: {}
