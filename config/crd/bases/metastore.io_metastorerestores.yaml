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
          MetaStoreRestore fills a cluster or a keyspace from a backup, once. It always ends Complete or
          Failed, unless it waits for something that a person has to bring.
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
            description: MetaStoreRestoreSpec says what is restored, and to which
              cluster or keyspace.
            properties:
              allowForeignCluster:
                description: |-
                  AllowForeignCluster allows a backup with another cluster ID than the cluster's: a
                  backup of another cluster, or of this one before an earlier restore.
                type: boolean
              clusterName:
                description: |-
                  ClusterName is the MetaStoreCluster to restore, in the same namespace. With mode
                  NewCluster, you may create the restore before or after the cluster. All modes but
                  Keyspace need it.
                maxLength: 50
                minLength: 1
                type: string
              confirmClusterName:
                description: |-
                  ConfirmClusterName has to repeat clusterName with the modes InPlace and
                  ForceNewCluster, since the cluster's present data are given up.
                maxLength: 50
                type: string
              confirmKeyspaceName:
                description: |-
                  ConfirmKeyspaceName has to repeat keyspaceName, since the keyspace's present data are
                  given up. It is not needed for a keyspace that begins with this restore
                  (spec.bootstrap.restore).
                maxLength: 100
                type: string
              encryption:
                description: |-
                  Encryption is needed for an encrypted source: its Secret has the key identity.
                  With source.backupRef and source.scheduleRef, the encryption of that object is used
                  when left out.
                properties:
                  secretRef:
                    description: |-
                      SecretRef is a Secret with age keys. Making a backup needs the key recipients,
                      with one age recipient a line. Reading it needs the key identity: for restores,
                      and for backups with verify RestoreTest.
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
                  Mode NewCluster fills a new cluster that names this restore in
                  spec.bootstrap.restore. InPlace stops a cluster and replaces its data with the
                  backup's; the old data stay on the volumes until the restored cluster serves.
                  ForceNewCluster reads no backup: it starts a cluster that has lost its quorum anew
                  from the best member that is left. Keyspace replaces the contents of one keyspace, while
                  its clients and those of all others are served.
                enum:
                - NewCluster
                - InPlace
                - ForceNewCluster
                - Keyspace
                type: string
              preRestoreBackup:
                description: |-
                  PreRestoreBackup makes a backup of the present data before a restore with mode
                  InPlace, and stores it here. If that backup fails, the restore does not begin. If
                  the source is encrypted, so is this backup, and the Secret needs the key
                  recipients, too.
                properties:
                  objectStore:
                    description: ObjectStore stores backups in a bucket of an S3-compatible
                      store.
                    properties:
                      addressingStyle:
                        description: |-
                          AddressingStyle is where requests name the bucket: Path in the URL's path, Virtual in the
                          host name. Auto, the default, chooses by the endpoint.
                        enum:
                        - Auto
                        - Path
                        - Virtual
                        type: string
                      bucket:
                        description: Bucket is the name of the bucket. It has to exist.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''bucket is %s; allowed are 3 to 63
                            lower-case letters, digits, dots and dashes''.format([self])'
                          rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                      caSecretRef:
                        description: |-
                          CASecretRef is a Secret whose ca.crt has the authority that signed the store's
                          certificate; left out, the public authorities are trusted.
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
                          CredentialsSecretRef is a Secret with the keys access-key-id and secret-access-key.
                          Temporary credentials have a session-token, too. Left out, the role of the service
                          account is used.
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
                        description: Endpoint is the URL of the store.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''endpoint is %s; allowed is a URL such
                            as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                          rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                      kmsKeyID:
                        description: KMSKeyID is the ID, alias or ARN of the key for
                          aws:kms. Left out, the store chooses the key.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''kmsKeyID is %s; allowed is the ID,
                            alias or ARN of a key, such as alias/backups''.format([self])'
                          rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                      prefix:
                        description: |-
                          Prefix is the folder in the bucket that backups go into; the top of the bucket
                          when left out.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''prefix is %s; allowed is a relative
                            path of letters, digits, dots, dashes and underscores,
                            such as backups/store''.format([self])'
                          rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      proxy:
                        description: |-
                          Proxy is the proxy through which Jobs and the archiver reach the store and STS. Connections
                          to members never use it.
                        properties:
                          noProxy:
                            description: |-
                              NoProxy is a comma-separated list of hosts, domains and CIDRs that are reached directly.
                              Names that end in .svc always are.
                            maxLength: 4096
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''proxy.noProxy is %s; allowed is
                                a list such as .example.org,10.0.0.0/8''.format([self])'
                              rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                          url:
                            description: URL of the proxy, such as http://proxy.example.org:3128.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: proxy.url is not valid; allowed is a URL such
                                as http://proxy.example.org:3128, and one with credentials
                                belongs in urlSecretRef
                              rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                          urlSecretRef:
                            description: |-
                              URLSecretRef is a Secret whose key proxy-url has the URL, for a proxy that requires
                              credentials: http://USER:PASSWORD@HOST:PORT.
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
                        - messageExpression: '''proxy has %s; allowed is exactly one
                            of url and urlSecretRef''.format([has(self.url) ? ''url
                            and urlSecretRef'' : ''neither''])'
                          rule: has(self.url) != has(self.urlSecretRef)
                      region:
                        description: Region of the bucket; left out, the store is
                          asked for it.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''region is %s; allowed are letters,
                            digits and dashes, such as eu-central-1''.format([self])'
                          rule: self.matches('^[A-Za-z0-9-]*$')
                      serverSideEncryption:
                        description: |-
                          ServerSideEncryption asks the store to encrypt uploaded objects: AES256 is SSE-S3, and
                          aws:kms is SSE-KMS. Left out, the bucket's default applies.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: |-
                          ServiceAccountName is the service account of the pods that use the bucket. On
                          Amazon's EKS, it can have a role with access to the bucket. Left out, it is the
                          service account of the cluster's podTemplate, or the namespace's default one for the
                          backup of a keyspace alone.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    - endpoint
                    type: object
                    x-kubernetes-validations:
                    - message: an object store has neither credentialsSecretRef nor
                        serviceAccountName; one of them is needed
                      rule: has(self.credentialsSecretRef) || has(self.serviceAccountName)
                    - fieldPath: .kmsKeyID
                      message: kmsKeyID is set; it is allowed with serverSideEncryption
                        aws:kms only
                      rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'''
                  pvc:
                    description: PVC stores backups in a volume of the backup's own
                      namespace.
                    properties:
                      claimName:
                        description: ClaimName is the name of the PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      create:
                        description: Create makes the claim if it does not exist.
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
                            - messageExpression: '''create.size is %s; allowed is
                                1Mi or more''.format([self])'
                              rule: quantity(string(self)).compareTo(quantity('1Mi'))
                                >= 0
                          storageClassName:
                            description: StorageClassName of the volume; left out,
                              Kubernetes' default class.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - size
                        type: object
                      subPath:
                        description: |-
                          SubPath is the folder in the volume that backups go into; the top of the volume
                          when left out.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''subPath is %s; allowed is a relative
                            path of letters, digits, dots, dashes and underscores,
                            such as backups/store''.format([self])'
                          rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - messageExpression: '''a destination has %s; allowed is exactly one
                    of pvc and objectStore''.format([has(self.pvc) ? ''pvc and objectStore''
                    : ''neither''])'
                  rule: has(self.pvc) != has(self.objectStore)
              revisionBump:
                description: |-
                  RevisionBump is added to the backup's revision, and older revisions count as
                  compacted; 1000000000 when left out. Clients that watched the old cluster then
                  never see revisions go back. 0 keeps revision and history, and is not allowed with
                  mode InPlace. With that mode, the operator raises the bump if a keyspace other than
                  default could otherwise go back.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''revisionBump is %s; allowed is 0 to 1000000000000''.format([self])'
                  rule: self >= 0 && self <= 1000000000000
              source:
                description: Source is the backup to restore. All modes but ForceNewCluster
                  need it.
                properties:
                  artifact:
                    description: |-
                      Artifact is a stored backup that has no MetaStoreBackup in this namespace. With until, it is
                      an archive of changes.
                    properties:
                      destination:
                        description: |-
                          BackupDestination is where backups are stored: in a volume or in a bucket of an
                          S3-compatible store. Each backup gets its own folder there,
                          NAMESPACE/CLUSTER/BACKUP/ID, so that several clusters can use one destination. For the
                          backup of a keyspace alone, the name of the MetaStoreKeyspace takes the place of CLUSTER.
                        properties:
                          objectStore:
                            description: ObjectStore stores backups in a bucket of
                              an S3-compatible store.
                            properties:
                              addressingStyle:
                                description: |-
                                  AddressingStyle is where requests name the bucket: Path in the URL's path, Virtual in the
                                  host name. Auto, the default, chooses by the endpoint.
                                enum:
                                - Auto
                                - Path
                                - Virtual
                                type: string
                              bucket:
                                description: Bucket is the name of the bucket. It
                                  has to exist.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''bucket is %s; allowed are
                                    3 to 63 lower-case letters, digits, dots and dashes''.format([self])'
                                  rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                              caSecretRef:
                                description: |-
                                  CASecretRef is a Secret whose ca.crt has the authority that signed the store's
                                  certificate; left out, the public authorities are trusted.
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
                                  CredentialsSecretRef is a Secret with the keys access-key-id and secret-access-key.
                                  Temporary credentials have a session-token, too. Left out, the role of the service
                                  account is used.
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
                                description: Endpoint is the URL of the store.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''endpoint is %s; allowed is
                                    a URL such as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                                  rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                              kmsKeyID:
                                description: KMSKeyID is the ID, alias or ARN of the
                                  key for aws:kms. Left out, the store chooses the
                                  key.
                                maxLength: 2048
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''kmsKeyID is %s; allowed is
                                    the ID, alias or ARN of a key, such as alias/backups''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                              prefix:
                                description: |-
                                  Prefix is the folder in the bucket that backups go into; the top of the bucket
                                  when left out.
                                maxLength: 256
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''prefix is %s; allowed is a
                                    relative path of letters, digits, dots, dashes
                                    and underscores, such as backups/store''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                    && !self.matches('(^|/)[.][.]?(/|$)')
                              proxy:
                                description: |-
                                  Proxy is the proxy through which Jobs and the archiver reach the store and STS. Connections
                                  to members never use it.
                                properties:
                                  noProxy:
                                    description: |-
                                      NoProxy is a comma-separated list of hosts, domains and CIDRs that are reached directly.
                                      Names that end in .svc always are.
                                    maxLength: 4096
                                    type: string
                                    x-kubernetes-validations:
                                    - messageExpression: '''proxy.noProxy is %s; allowed
                                        is a list such as .example.org,10.0.0.0/8''.format([self])'
                                      rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                                  url:
                                    description: URL of the proxy, such as http://proxy.example.org:3128.
                                    maxLength: 512
                                    type: string
                                    x-kubernetes-validations:
                                    - message: proxy.url is not valid; allowed is
                                        a URL such as http://proxy.example.org:3128,
                                        and one with credentials belongs in urlSecretRef
                                      rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                                  urlSecretRef:
                                    description: |-
                                      URLSecretRef is a Secret whose key proxy-url has the URL, for a proxy that requires
                                      credentials: http://USER:PASSWORD@HOST:PORT.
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
                                - messageExpression: '''proxy has %s; allowed is exactly
                                    one of url and urlSecretRef''.format([has(self.url)
                                    ? ''url and urlSecretRef'' : ''neither''])'
                                  rule: has(self.url) != has(self.urlSecretRef)
                              region:
                                description: Region of the bucket; left out, the store
                                  is asked for it.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''region is %s; allowed are
                                    letters, digits and dashes, such as eu-central-1''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9-]*$')
                              serverSideEncryption:
                                description: |-
                                  ServerSideEncryption asks the store to encrypt uploaded objects: AES256 is SSE-S3, and
                                  aws:kms is SSE-KMS. Left out, the bucket's default applies.
                                enum:
                                - AES256
                                - aws:kms
                                type: string
                              serviceAccountName:
                                description: |-
                                  ServiceAccountName is the service account of the pods that use the bucket. On
                                  Amazon's EKS, it can have a role with access to the bucket. Left out, it is the
                                  service account of the cluster's podTemplate, or the namespace's default one for the
                                  backup of a keyspace alone.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - bucket
                            - endpoint
                            type: object
                            x-kubernetes-validations:
                            - message: an object store has neither credentialsSecretRef
                                nor serviceAccountName; one of them is needed
                              rule: has(self.credentialsSecretRef) || has(self.serviceAccountName)
                            - fieldPath: .kmsKeyID
                              message: kmsKeyID is set; it is allowed with serverSideEncryption
                                aws:kms only
                              rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption)
                                && self.serverSideEncryption == ''aws:kms'''
                          pvc:
                            description: PVC stores backups in a volume of the backup's
                              own namespace.
                            properties:
                              claimName:
                                description: ClaimName is the name of the PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                              create:
                                description: Create makes the claim if it does not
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
                                    - messageExpression: '''create.size is %s; allowed
                                        is 1Mi or more''.format([self])'
                                      rule: quantity(string(self)).compareTo(quantity('1Mi'))
                                        >= 0
                                  storageClassName:
                                    description: StorageClassName of the volume; left
                                      out, Kubernetes' default class.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - size
                                type: object
                              subPath:
                                description: |-
                                  SubPath is the folder in the volume that backups go into; the top of the volume
                                  when left out.
                                maxLength: 256
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''subPath is %s; allowed is
                                    a relative path of letters, digits, dots, dashes
                                    and underscores, such as backups/store''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                    && !self.matches('(^|/)[.][.]?(/|$)')
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''a destination has %s; allowed is exactly
                            one of pvc and objectStore''.format([has(self.pvc) ? ''pvc
                            and objectStore'' : ''neither''])'
                          rule: has(self.pvc) != has(self.objectStore)
                      name:
                        description: |-
                          Name is the backup's folder below the destination's subPath or prefix:
                          NAMESPACE/CLUSTER/BACKUP/ID. The ID can be left out if there is only one backup
                          with these names. An archive of changes needs its whole name.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''artifact.name is %s; allowed is a
                            relative path such as apps/store/nightly-1''.format([self])'
                          rule: '!self.matches(''(^|/)[.]{0,2}(/|$)|[[:cntrl:]]'')'
                    required:
                    - destination
                    - name
                    type: object
                  backupRef:
                    description: BackupRef is a MetaStoreBackup of the same namespace.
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
                          BackupDestination is where backups are stored: in a volume or in a bucket of an
                          S3-compatible store. Each backup gets its own folder there,
                          NAMESPACE/CLUSTER/BACKUP/ID, so that several clusters can use one destination. For the
                          backup of a keyspace alone, the name of the MetaStoreKeyspace takes the place of CLUSTER.
                        properties:
                          objectStore:
                            description: ObjectStore stores backups in a bucket of
                              an S3-compatible store.
                            properties:
                              addressingStyle:
                                description: |-
                                  AddressingStyle is where requests name the bucket: Path in the URL's path, Virtual in the
                                  host name. Auto, the default, chooses by the endpoint.
                                enum:
                                - Auto
                                - Path
                                - Virtual
                                type: string
                              bucket:
                                description: Bucket is the name of the bucket. It
                                  has to exist.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''bucket is %s; allowed are
                                    3 to 63 lower-case letters, digits, dots and dashes''.format([self])'
                                  rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                              caSecretRef:
                                description: |-
                                  CASecretRef is a Secret whose ca.crt has the authority that signed the store's
                                  certificate; left out, the public authorities are trusted.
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
                                  CredentialsSecretRef is a Secret with the keys access-key-id and secret-access-key.
                                  Temporary credentials have a session-token, too. Left out, the role of the service
                                  account is used.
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
                                description: Endpoint is the URL of the store.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''endpoint is %s; allowed is
                                    a URL such as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                                  rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                              kmsKeyID:
                                description: KMSKeyID is the ID, alias or ARN of the
                                  key for aws:kms. Left out, the store chooses the
                                  key.
                                maxLength: 2048
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''kmsKeyID is %s; allowed is
                                    the ID, alias or ARN of a key, such as alias/backups''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9:/_.@+=-]+$')
                              prefix:
                                description: |-
                                  Prefix is the folder in the bucket that backups go into; the top of the bucket
                                  when left out.
                                maxLength: 256
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''prefix is %s; allowed is a
                                    relative path of letters, digits, dots, dashes
                                    and underscores, such as backups/store''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                    && !self.matches('(^|/)[.][.]?(/|$)')
                              proxy:
                                description: |-
                                  Proxy is the proxy through which Jobs and the archiver reach the store and STS. Connections
                                  to members never use it.
                                properties:
                                  noProxy:
                                    description: |-
                                      NoProxy is a comma-separated list of hosts, domains and CIDRs that are reached directly.
                                      Names that end in .svc always are.
                                    maxLength: 4096
                                    type: string
                                    x-kubernetes-validations:
                                    - messageExpression: '''proxy.noProxy is %s; allowed
                                        is a list such as .example.org,10.0.0.0/8''.format([self])'
                                      rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                                  url:
                                    description: URL of the proxy, such as http://proxy.example.org:3128.
                                    maxLength: 512
                                    type: string
                                    x-kubernetes-validations:
                                    - message: proxy.url is not valid; allowed is
                                        a URL such as http://proxy.example.org:3128,
                                        and one with credentials belongs in urlSecretRef
                                      rule: self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')
                                  urlSecretRef:
                                    description: |-
                                      URLSecretRef is a Secret whose key proxy-url has the URL, for a proxy that requires
                                      credentials: http://USER:PASSWORD@HOST:PORT.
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
                                - messageExpression: '''proxy has %s; allowed is exactly
                                    one of url and urlSecretRef''.format([has(self.url)
                                    ? ''url and urlSecretRef'' : ''neither''])'
                                  rule: has(self.url) != has(self.urlSecretRef)
                              region:
                                description: Region of the bucket; left out, the store
                                  is asked for it.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''region is %s; allowed are
                                    letters, digits and dashes, such as eu-central-1''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9-]*$')
                              serverSideEncryption:
                                description: |-
                                  ServerSideEncryption asks the store to encrypt uploaded objects: AES256 is SSE-S3, and
                                  aws:kms is SSE-KMS. Left out, the bucket's default applies.
                                enum:
                                - AES256
                                - aws:kms
                                type: string
                              serviceAccountName:
                                description: |-
                                  ServiceAccountName is the service account of the pods that use the bucket. On
                                  Amazon's EKS, it can have a role with access to the bucket. Left out, it is the
                                  service account of the cluster's podTemplate, or the namespace's default one for the
                                  backup of a keyspace alone.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - bucket
                            - endpoint
                            type: object
                            x-kubernetes-validations:
                            - message: an object store has neither credentialsSecretRef
                                nor serviceAccountName; one of them is needed
                              rule: has(self.credentialsSecretRef) || has(self.serviceAccountName)
                            - fieldPath: .kmsKeyID
                              message: kmsKeyID is set; it is allowed with serverSideEncryption
                                aws:kms only
                              rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption)
                                && self.serverSideEncryption == ''aws:kms'''
                          pvc:
                            description: PVC stores backups in a volume of the backup's
                              own namespace.
                            properties:
                              claimName:
                                description: ClaimName is the name of the PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                              create:
                                description: Create makes the claim if it does not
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
                                    - messageExpression: '''create.size is %s; allowed
                                        is 1Mi or more''.format([self])'
                                      rule: quantity(string(self)).compareTo(quantity('1Mi'))
                                        >= 0
                                  storageClassName:
                                    description: StorageClassName of the volume; left
                                      out, Kubernetes' default class.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - size
                                type: object
                              subPath:
                                description: |-
                                  SubPath is the folder in the volume that backups go into; the top of the volume
                                  when left out.
                                maxLength: 256
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''subPath is %s; allowed is
                                    a relative path of letters, digits, dots, dashes
                                    and underscores, such as backups/store''.format([self])'
                                  rule: self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$')
                                    && !self.matches('(^|/)[.][.]?(/|$)')
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''a destination has %s; allowed is exactly
                            one of pvc and objectStore''.format([has(self.pvc) ? ''pvc
                            and objectStore'' : ''neither''])'
                          rule: has(self.pvc) != has(self.objectStore)
                      file:
                        description: File is the path of the snapshot below the destination's
                          subPath or prefix.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''etcdSnapshot.file is %s; allowed is
                            a relative path such as etcd/snapshot.db''.format([self])'
                          rule: '!self.matches(''(^|/)[.]{0,2}(/|$)|[[:cntrl:]]'')'
                    required:
                    - destination
                    - file
                    type: object
                  scheduleRef:
                    description: |-
                      ScheduleRef is a MetaStoreBackupSchedule of the same namespace that has spec.changes. Its
                      archive of changes is restored, to the moment in until.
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
                - messageExpression: '''source has %s of them; allowed is exactly
                    one of backupRef, scheduleRef, artifact and etcdSnapshot''.format([[has(self.backupRef),
                    has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x,
                    x).size()])'
                  rule: '[has(self.backupRef), has(self.scheduleRef), has(self.artifact),
                    has(self.etcdSnapshot)].filter(x, x).size() == 1'
              sourceKeyspace:
                description: |-
                  SourceKeyspace is the keyspace of the backup that is restored with mode Keyspace, by its
                  name in the cluster, as `metastore keyspace list` shows it. Left out, it is the one that
                  is restored, or the only one of a backup that has no others.
                maxLength: 63
                type: string
                x-kubernetes-validations:
                - messageExpression: '''sourceKeyspace is %s; allowed are lower-case
                    letters, digits and hyphens''.format([self])'
                  rule: self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
              until:
                description: |-
                  Until is the moment to go back to. Left out, source.scheduleRef is restored to its newest
                  moment. With source.artifact, it also says that the artifact is an archive of changes.
                properties:
                  keyspace:
                    description: |-
                      Keyspace is the keyspace that the revision belongs to, by its name in the cluster; default
                      when left out. It is not allowed with mode Keyspace, where the revision belongs to the
                      keyspace that is read.
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''until.keyspace is %s; allowed are lower-case
                        letters, digits and hyphens''.format([self])'
                      rule: self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
                  revision:
                    description: |-
                      Revision restores the last point at which the keyspace had this revision. After an earlier
                      restore, a revision can exist in several histories; the restore then fails and lists a time for
                      each. With time, it is the last such point that is not later than that time.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''until.revision is %s; allowed is 1 or
                        more''.format([self])'
                      rule: self >= 1
                  time:
                    description: |-
                      Time is a time with its zone, as in RFC 3339, such as 2026-03-01T14:02:00+01:00 or
                      2026-03-01T13:02:00Z. The newest moment that is not later is restored. The word latest
                      means the newest moment of all.
                    maxLength: 40
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''until.time is %s; allowed is a time with
                        its zone, such as 2026-03-01T14:02:00+01:00 or 2026-03-01T13:02:00Z,
                        or latest''.format([self])'
                      rule: self == 'latest' || self.matches('^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$')
                    - messageExpression: '''until.time is %s; that month has no such
                        day''.format([self])'
                      rule: '!self.matches(''^([0-9]{4}-(02-3|(04|06|09|11)-31)|[0-9]{2}([02468][1235679]|[13579][01345789])-02-29)'')'
                type: object
                x-kubernetes-validations:
                - message: until has neither time nor revision; allowed is one of
                    them, or both
                  rule: has(self.time) || has(self.revision)
                - fieldPath: .time
                  message: until.time is latest; allowed with until.revision is a
                    timestamp, or no time
                  rule: '!has(self.revision) || !has(self.time) || self.time != ''latest'''
                - fieldPath: .keyspace
                  message: until.keyspace is set; it is allowed with until.revision
                    only, since a time is the same for all keyspaces
                  rule: '!has(self.keyspace) || has(self.revision)'
            required:
            - mode
            type: object
            x-kubernetes-validations:
            - messageExpression: '''the spec of the restore of %s cannot be changed;
                make another restore''.format([has(oldSelf.clusterName) ? oldSelf.clusterName
                : oldSelf.keyspaceName])'
              rule: self == oldSelf
            - fieldPath: .clusterName
              messageExpression: '''clusterName is not set; it is needed with mode
                %s''.format([self.mode])'
              reason: FieldValueRequired
              rule: self.mode == 'Keyspace' || has(self.clusterName)
            - fieldPath: .clusterName
              message: clusterName or confirmClusterName is set; they are not allowed
                with mode Keyspace, which needs keyspaceName
              rule: self.mode != 'Keyspace' || !has(self.clusterName) && !has(self.confirmClusterName)
            - fieldPath: .keyspaceName
              messageExpression: '''keyspaceName is %s; it is needed with mode Keyspace,
                and not allowed with others, and mode is %s''.format([has(self.keyspaceName)
                ? self.keyspaceName : ''not set'', self.mode])'
              rule: has(self.keyspaceName) == (self.mode == 'Keyspace')
            - fieldPath: .confirmKeyspaceName
              messageExpression: '''confirmKeyspaceName is %s; it has to be the same
                as keyspaceName, which is %s: what the keyspace has now is given up''.format([self.confirmKeyspaceName,
                has(self.keyspaceName) ? self.keyspaceName : ''not set''])'
              rule: '!has(self.confirmKeyspaceName) || has(self.keyspaceName) && self.confirmKeyspaceName
                == self.keyspaceName'
            - fieldPath: .sourceKeyspace
              messageExpression: '''mode is %s; sourceKeyspace is allowed with mode
                Keyspace only''.format([self.mode])'
              rule: self.mode == 'Keyspace' || !has(self.sourceKeyspace)
            - fieldPath: .revisionBump
              message: revisionBump is set; it is not allowed with mode Keyspace,
                whose revisions go on by themselves
              rule: self.mode != 'Keyspace' || !has(self.revisionBump)
            - fieldPath: .confirmClusterName
              messageExpression: '''confirmClusterName is %s; with mode %s it has
                to be %s: what the cluster has now is given up''.format([has(self.confirmClusterName)
                ? self.confirmClusterName : ''not set'', self.mode, self.clusterName])'
              rule: self.mode in ['NewCluster', 'Keyspace'] || !has(self.clusterName)
                || has(self.confirmClusterName) && self.confirmClusterName == self.clusterName
            - fieldPath: .source
              messageExpression: '''source is %s; it is needed with the modes NewCluster
                and InPlace, and with Keyspace; it is not allowed with ForceNewCluster,
                and mode is %s''.format([has(self.source) ? ''set'' : ''not set'',
                self.mode])'
              rule: has(self.source) == (self.mode != 'ForceNewCluster')
            - fieldPath: .preRestoreBackup
              messageExpression: '''mode is %s; preRestoreBackup is allowed with mode
                InPlace only''.format([self.mode])'
              rule: self.mode == 'InPlace' || !has(self.preRestoreBackup)
            - messageExpression: '''mode is %s; revisionBump and encryption are not
                allowed with it: nothing is read''.format([self.mode])'
              rule: self.mode != 'ForceNewCluster' || !has(self.revisionBump) && !has(self.encryption)
            - fieldPath: .revisionBump
              messageExpression: '''revisionBump is %s; allowed with mode InPlace
                is 1 or more: watchers must not see revisions go back''.format([self.revisionBump])'
              rule: self.mode != 'InPlace' || !has(self.revisionBump) || self.revisionBump
                > 0
            - fieldPath: .allowForeignCluster
              messageExpression: '''mode is %s; allowForeignCluster is allowed with
                mode InPlace only''.format([self.mode])'
              rule: self.mode == 'InPlace' || !has(self.allowForeignCluster)
            - fieldPath: .until
              message: until is set; it is allowed with source.scheduleRef, or with
                an archive of changes in source.artifact
              rule: '!has(self.until) || has(self.source) && (has(self.source.scheduleRef)
                || has(self.source.artifact))'
            - fieldPath: .until
              message: 'until.keyspace is set; it is not allowed with mode Keyspace,
                where the revision belongs to the keyspace that is read: sourceKeyspace
                names that one'
              rule: self.mode != 'Keyspace' || !has(self.until) || !has(self.until.keyspace)
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is what the operator last reported. Until its first report
              observedGeneration is -1, so that no tool takes the new object for ready.
            properties:
              completedAt:
                description: CompletedAt is when the restore became Complete or Failed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Conditions end with Complete or Failed being True. The message of Ready says how
                  the restore is going, or what it waits for.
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
                description: Manifest describes the backup that is restored; absent
                  until it is verified.
                properties:
                  clusterID:
                    description: |-
                      ClusterID is the cluster that was backed up, in hexadecimal. A keyspace has an ID of its
                      own.
                    type: string
                  compactRevision:
                    description: |-
                      CompactRevision is the revision up to which history had been compacted; 0 if it
                      never was.
                    format: int64
                    type: integer
                  compression:
                    description: Compression is zstd or none.
                    type: string
                  createdAt:
                    description: CreatedAt is when the snapshot was begun.
                    format: date-time
                    type: string
                  encryption:
                    description: Encryption is age, or empty for none.
                    type: string
                  format:
                    description: Format is the version of the storage format.
                    format: int32
                    type: integer
                  hash:
                    description: Hash is the hash of the keys at that revision, as
                      etcd's HashKV computes it.
                    format: int64
                    type: integer
                  keys:
                    description: Keys is the number of keys.
                    format: int64
                    type: integer
                  memberID:
                    description: MemberID is the member that the snapshot was taken
                      from, in hexadecimal.
                    type: string
                  raftIndex:
                    description: RaftIndex is the last Raft entry in the backup.
                    format: int64
                    type: integer
                  raftTerm:
                    description: RaftTerm is the term of that entry.
                    format: int64
                    type: integer
                  revision:
                    description: Revision is the newest revision in the backup.
                    format: int64
                    type: integer
                  snapshotBytes:
                    description: SnapshotBytes is the size of the snapshot before
                      compression and encryption.
                    format: int64
                    type: integer
                  snapshotSHA256:
                    description: |-
                      SnapshotSHA256 is the checksum of the snapshot before compression and encryption,
                      in hexadecimal.
                    type: string
                  storedBytes:
                    description: StoredBytes is the size of the snapshot as it is
                      stored.
                    format: int64
                    type: integer
                  storedSHA256:
                    description: StoredSHA256 is the checksum of the snapshot as it
                      is stored, in hexadecimal.
                    type: string
                  verified:
                    description: 'Verified is how the backup was checked: checksum
                      or restore-test.'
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
                  this status belongs to.
                format: int64
                type: integer
              restoredUntil:
                description: |-
                  RestoredUntil is the moment that was chosen from an archive of changes; absent until it is
                  verified, and for other sources.
                properties:
                  keyspace:
                    description: Keyspace is the keyspace that the revision belongs
                      to, by its name in the archive.
                    type: string
                  revision:
                    description: Revision is the revision that this keyspace had.
                    format: int64
                    type: integer
                  time:
                    description: Time is when the cluster had this state.
                    format: date-time
                    type: string
                required:
                - time
                type: object
              revision:
                description: Revision is the revision that the restored cluster or
                  keyspace begins with.
                format: int64
                type: integer
              startedAt:
                description: StartedAt is when the restore began.
                format: date-time
                type: string
              steps:
                description: Steps are the steps that have begun, in order.
                items:
                  description: RestoreStep is one step of a restore.
                  properties:
                    completedAt:
                      description: CompletedAt is when the step ended; absent while
                        it goes on.
                      format: date-time
                      type: string
                    name:
                      description: RestoreStepName is the name of one step of a restore.
                      type: string
                    startedAt:
                      description: StartedAt is when the step began.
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
        - messageExpression: '''metadata.name is %s; allowed are at most 50 characters:
            Jobs are named after it''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 50
    served: true
    storage: true
    subresources:
      status: {}
