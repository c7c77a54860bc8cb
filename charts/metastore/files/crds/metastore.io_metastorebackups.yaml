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
          MetaStoreBackup is one backup of a MetaStoreCluster, or of a MetaStoreKeyspace alone. It
          always ends Complete or Failed.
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
            description: MetaStoreBackupSpec says what is backed up, and how.
            properties:
              activeDeadlineSeconds:
                description: |-
                  ActiveDeadlineSeconds is how long the backup may take, counted from its creation;
                  3600 when left out. After that it fails.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''activeDeadlineSeconds is %s; allowed is 10
                    to 604800''.format([self])'
                  rule: self >= 10 && self <= 604800
              backoffLimit:
                description: |-
                  BackoffLimit is how often the backup is tried again after a failure that may pass;
                  3 when left out.
                format: int32
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''backoffLimit is %s; allowed is 0 to 20''.format([self])'
                  rule: self >= 0 && self <= 20
              clusterRef:
                description: |-
                  ClusterRef is the cluster to back up with all its keyspaces, in the same namespace. The
                  backup is taken from a follower if possible.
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
                description: Compression of the stored backup; Zstd when left out.
                enum:
                - Zstd
                - None
                type: string
              deletionPolicy:
                description: |-
                  DeletionPolicy says what happens to the stored backup when the MetaStoreBackup is
                  deleted. Retain, the default, keeps it, and a restore finds it by its destination and
                  name. Delete deletes it, too. But it stays if it is the last complete backup of the
                  cluster or keyspace and ttlSecondsAfterFinished is not over, or if the destination cannot
                  be reached for 15 minutes. An event then says what was left where.
                enum:
                - Retain
                - Delete
                type: string
              destination:
                description: |-
                  BackupDestination is where backups are stored: in a volume or in a bucket of an
                  S3-compatible store. Each backup gets its own folder there,
                  NAMESPACE/CLUSTER/BACKUP/ID, so that several clusters can use one destination. For the
                  backup of a keyspace alone, the name of the MetaStoreKeyspace takes the place of CLUSTER.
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
              encryption:
                description: Encryption of the stored backup; none when left out.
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
              keyspaceRef:
                description: |-
                  KeyspaceRef is the keyspace to back up alone, in the same namespace. Its cluster may be in
                  another namespace.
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
                description: |-
                  Resources are the requests and limits of the container that makes the backup; none
                  when left out.
                properties:
                  limits:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                      x-kubernetes-int-or-string: true
                    description: Limits are the most that the container may use.
                    maxProperties: 16
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                      x-kubernetes-int-or-string: true
                    description: Requests are what Kubernetes reserves for the container.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .requests
                  messageExpression: '''resources.requests.memory is %s; allowed is
                    at most resources.limits.memory, which is %s''.format([self.requests[''memory''],
                    self.limits[''memory'']])'
                  rule: '!has(self.limits) || !has(self.requests) || !(''memory''
                    in self.limits) || !(''memory'' in self.requests) || quantity(string(self.requests[''memory''])).compareTo(quantity(string(self.limits[''memory''])))
                    <= 0'
                - fieldPath: .requests
                  messageExpression: '''resources.requests.cpu is %s; allowed is at
                    most resources.limits.cpu, which is %s''.format([self.requests[''cpu''],
                    self.limits[''cpu'']])'
                  rule: '!has(self.limits) || !has(self.requests) || !(''cpu'' in
                    self.limits) || !(''cpu'' in self.requests) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu''])))
                    <= 0'
                - fieldPath: .limits
                  messageExpression: '''resources.limits.memory is %s; allowed is
                    128Mi or more''.format([self.limits[''memory'']])'
                  rule: '!has(self.limits) || !(''memory'' in self.limits) || quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                    >= 0'
              ttlSecondsAfterFinished:
                description: |-
                  TTLSecondsAfterFinished is how long the MetaStoreBackup is kept after its end; left out,
                  it stays. DeletionPolicy decides about the stored backup.
                format: int32
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''ttlSecondsAfterFinished is %s; allowed is
                    0 or more''.format([self])'
                  rule: self >= 0
              verify:
                description: |-
                  Verify says how the backup is checked before it counts as complete. Checksum, the
                  default, reads what was stored once more and compares checksums. RestoreTest also
                  starts a temporary server from it and compares hashes.
                enum:
                - Checksum
                - RestoreTest
                type: string
            required:
            - destination
            type: object
            x-kubernetes-validations:
            - messageExpression: '''the spec of the backup of %s cannot be changed;
                make another backup''.format([has(oldSelf.clusterRef) ? oldSelf.clusterRef.name
                : oldSelf.keyspaceRef.name])'
              rule: self == oldSelf
            - messageExpression: '''a backup has %s; allowed is exactly one of clusterRef
                and keyspaceRef''.format([has(self.clusterRef) ? ''clusterRef and
                keyspaceRef'' : ''neither''])'
              rule: has(self.clusterRef) != has(self.keyspaceRef)
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is what the operator last reported. Until its first report
              observedGeneration is -1, so that no tool takes the new object for ready.
            properties:
              artifact:
                description: |-
                  Artifact is the folder of the stored backup in the destination:
                  NAMESPACE/CLUSTER/BACKUP/ID or NAMESPACE/KEYSPACE/BACKUP/ID, below subPath if the
                  destination has one. ID is the beginning of the MetaStoreBackup's UID. Older operators
                  left it out.
                type: string
              completedAt:
                description: CompletedAt is when the backup became Complete or Failed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Conditions end with Complete or Failed being True. The message of Ready says how
                  the backup is going.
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
                description: Image is the server image that makes the backup, and
                  later deletes it.
                type: string
              location:
                description: |-
                  Location is the full address of the stored backup: pvc://CLAIM/ARTIFACT or
                  s3://BUCKET/PREFIX/ARTIFACT.
                type: string
              manifest:
                description: Manifest describes the stored backup; absent until the
                  backup is complete.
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
              startedAt:
                description: StartedAt is when the first attempt began.
                format: date-time
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; allowed are at most 100 characters''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 100
    served: true
    storage: true
    subresources:
      status: {}
