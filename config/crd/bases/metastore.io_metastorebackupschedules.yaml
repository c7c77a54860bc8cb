---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: metastorebackupschedules.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - all
    kind: MetaStoreBackupSchedule
    listKind: MetaStoreBackupScheduleList
    plural: metastorebackupschedules
    shortNames:
    - msbs
    singular: metastorebackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.template.spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspend
      name: Suspended
      type: boolean
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last Success
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.template.spec.keyspaceRef.name
      name: Keyspace
      type: string
    - jsonPath: .status.changes.from
      name: Changes From
      priority: 1
      type: string
    - jsonPath: .status.changes.until
      name: Changes Until
      priority: 1
      type: string
    - description: The current state, and the next step
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          MetaStoreBackupSchedule makes MetaStoreBackups at set times, and deletes those
          that its retention does not keep. It can also store every change. When it is deleted, its
          backups and its archive of changes stay.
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
            description: MetaStoreBackupScheduleSpec says when backups are made, and
              which are kept.
            properties:
              changes:
                description: |-
                  Changes stores every change in an archive, so that a MetaStoreRestore can go back to any
                  moment. One pod does that all the time, with the destination, compression, encryption and
                  resources of the template. The archive has full copies of its own, and needs none of the
                  backups. It stays when this field is removed.
                properties:
                  everySeconds:
                    description: |-
                      EverySeconds is how often new changes are stored; 10 when left out. If the cluster is lost,
                      so are the changes since then.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''changes.everySeconds is %s; allowed is
                        1 to 20''.format([self])'
                      rule: self >= 1 && self <= 20
                  keepDays:
                    description: KeepDays is how many days a restore can go back;
                      2 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''changes.keepDays is %s; allowed is 1 to
                        365''.format([self])'
                      rule: self >= 1 && self <= 365
                type: object
              concurrencyPolicy:
                description: |-
                  ConcurrencyPolicy says what happens when a backup is due while another one of this
                  schedule still runs. Forbid, the default, waits for the other one to end. Replace
                  deletes it.
                enum:
                - Forbid
                - Replace
                type: string
              retention:
                description: |-
                  Retention says which complete backups are kept; left out, all of them. It needs
                  template.spec.deletionPolicy Delete. Of the failed backups, the last three are
                  kept.
                properties:
                  daily:
                    description: |-
                      Daily is the number of days of which the newest backup is kept. Days without a backup do
                      not count.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.daily is %s; allowed is 0 to
                        1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                  keepLast:
                    description: KeepLast is how many of the newest backups are kept.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.keepLast is %s; allowed is 1
                        to 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  minKeep:
                    description: |-
                      MinKeep is how many of the newest backups are kept whatever the other rules say; 1
                      when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.minKeep is %s; allowed is 1
                        to 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  monthly:
                    description: Monthly is the same for months.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.monthly is %s; allowed is 0
                        to 1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                  weekly:
                    description: Weekly is the same for weeks, which begin on Monday.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.weekly is %s; allowed is 0 to
                        1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                type: object
                x-kubernetes-validations:
                - message: retention is empty; allowed is at least one of keepLast,
                    daily, weekly and monthly
                  rule: has(self.keepLast) || has(self.daily) || has(self.weekly)
                    || has(self.monthly)
              schedule:
                description: |-
                  Schedule is a cron line: minute, hour, day of the month, month, day of the week,
                  such as 30 2 * * * for half past two each night. @hourly, @daily, @weekly,
                  @monthly and @yearly are allowed, too.
                maxLength: 256
                type: string
                x-kubernetes-validations:
                - messageExpression: '''schedule is %s; allowed are five fields such
                    as 30 2 * * *, or @hourly, @daily, @weekly, @monthly and @yearly''.format([self])'
                  rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|[0-9A-Za-z*/,?-]+(
                    +[0-9A-Za-z*/,?-]+){4})$')
              startingDeadlineSeconds:
                description: |-
                  StartingDeadlineSeconds is how late a backup may begin; left out, there is no limit. If
                  several backups were missed, only the last one is made.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''startingDeadlineSeconds is %s; allowed is
                    10 or more''.format([self])'
                  rule: self >= 10
              suspend:
                description: |-
                  Suspend stops the scheduled backups. When they go on, the last backup that was missed is
                  made, within startingDeadlineSeconds. No changes are stored meanwhile, either.
                type: boolean
              template:
                description: Template is what the MetaStoreBackups are made from.
                properties:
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
                        - messageExpression: '''activeDeadlineSeconds is %s; allowed
                            is 10 to 604800''.format([self])'
                          rule: self >= 10 && self <= 604800
                      backoffLimit:
                        description: |-
                          BackoffLimit is how often the backup is tried again after a failure that may pass;
                          3 when left out.
                        format: int32
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''backoffLimit is %s; allowed is 0 to
                            20''.format([self])'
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
                        description: Compression of the stored backup; Zstd when left
                          out.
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
                      encryption:
                        description: Encryption of the stored backup; none when left
                          out.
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
                            description: Limits are the most that the container may
                              use.
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                              x-kubernetes-int-or-string: true
                            description: Requests are what Kubernetes reserves for
                              the container.
                            maxProperties: 16
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .requests
                          messageExpression: '''resources.requests.memory is %s; allowed
                            is at most resources.limits.memory, which is %s''.format([self.requests[''memory''],
                            self.limits[''memory'']])'
                          rule: '!has(self.limits) || !has(self.requests) || !(''memory''
                            in self.limits) || !(''memory'' in self.requests) || quantity(string(self.requests[''memory''])).compareTo(quantity(string(self.limits[''memory''])))
                            <= 0'
                        - fieldPath: .requests
                          messageExpression: '''resources.requests.cpu is %s; allowed
                            is at most resources.limits.cpu, which is %s''.format([self.requests[''cpu''],
                            self.limits[''cpu'']])'
                          rule: '!has(self.limits) || !has(self.requests) || !(''cpu''
                            in self.limits) || !(''cpu'' in self.requests) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu''])))
                            <= 0'
                        - fieldPath: .limits
                          messageExpression: '''resources.limits.memory is %s; allowed
                            is 128Mi or more''.format([self.limits[''memory'']])'
                          rule: '!has(self.limits) || !(''memory'' in self.limits)
                            || quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                            >= 0'
                      ttlSecondsAfterFinished:
                        description: |-
                          TTLSecondsAfterFinished is how long the MetaStoreBackup is kept after its end; left out,
                          it stays. DeletionPolicy decides about the stored backup.
                        format: int32
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''ttlSecondsAfterFinished is %s; allowed
                            is 0 or more''.format([self])'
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
                    - messageExpression: '''a backup has %s; allowed is exactly one
                        of clusterRef and keyspaceRef''.format([has(self.clusterRef)
                        ? ''clusterRef and keyspaceRef'' : ''neither''])'
                      rule: has(self.clusterRef) != has(self.keyspaceRef)
                required:
                - spec
                type: object
              timeZone:
                description: |-
                  TimeZone of the schedule and of the retention's days, as the IANA database names
                  it, such as Europe/Berlin; UTC when left out. If the clocks skip a scheduled time,
                  there is no backup for it; if they repeat it, there are two.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - messageExpression: '''timeZone is %s; allowed is a name such as
                    UTC or Europe/Berlin''.format([self])'
                  rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                    && self != 'Local'
            required:
            - schedule
            - template
            type: object
            x-kubernetes-validations:
            - fieldPath: .retention
              messageExpression: '''retention is set but template.spec.deletionPolicy
                is %s; allowed with retention is Delete: else the artifacts would
                stay for ever''.format([has(self.template.spec.deletionPolicy) ? self.template.spec.deletionPolicy
                : ''left out''])'
              rule: '!has(self.retention) || has(self.template.spec.deletionPolicy)
                && self.template.spec.deletionPolicy == ''Delete'''
            - fieldPath: .template
              messageExpression: '''template.spec.ttlSecondsAfterFinished is %s; a
                schedule has retention instead, which keeps the last good backup''.format([self.template.spec.ttlSecondsAfterFinished])'
              rule: '!has(self.template.spec.ttlSecondsAfterFinished)'
            - fieldPath: .template
              message: a schedule of a cluster cannot become one of a keyspace, and
                the other way round; make another schedule
              rule: has(self.template.spec.clusterRef) == has(oldSelf.template.spec.clusterRef)
            - fieldPath: .template
              messageExpression: '''template.spec.keyspaceRef.name is %s and cannot
                become %s; make another schedule''.format([oldSelf.template.spec.keyspaceRef.name,
                self.template.spec.keyspaceRef.name])'
              rule: '!has(self.template.spec.keyspaceRef) || !has(oldSelf.template.spec.keyspaceRef)
                || self.template.spec.keyspaceRef.name == oldSelf.template.spec.keyspaceRef.name'
            - fieldPath: .template
              messageExpression: '''template.spec.clusterRef.name is %s and cannot
                become %s; make another schedule''.format([oldSelf.template.spec.clusterRef.name,
                self.template.spec.clusterRef.name])'
              rule: '!has(self.template.spec.clusterRef) || !has(oldSelf.template.spec.clusterRef)
                || self.template.spec.clusterRef.name == oldSelf.template.spec.clusterRef.name'
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is what the operator last reported. Until its first report
              observedGeneration is -1, so that no tool takes the new object for ready.
            properties:
              active:
                description: Active are the names of the backups that are running.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              backupNow:
                description: |-
                  BackupNow is the last value of the annotation metastore.io/backup-now for which a
                  backup was made.
                type: string
              changes:
                description: Changes describes the archive of changes; absent without
                  spec.changes.
                properties:
                  artifact:
                    description: |-
                      Artifact is the folder of the archive in the destination: NAMESPACE/CLUSTER/SCHEDULE-changes/ID
                      or NAMESPACE/KEYSPACE/SCHEDULE-changes/ID, below subPath if the destination has one. ID is the
                      beginning of the schedule's UID.
                    type: string
                  from:
                    description: From is the oldest moment that can be restored; absent
                      while there is none.
                    format: date-time
                    type: string
                  gapBackup:
                    description: GapBackup is the last MetaStoreBackup that was made
                      because of a gap.
                    type: string
                  gaps:
                    description: |-
                      Gaps is how often changes were missed since the archive began. The moments in a gap
                      cannot be restored.
                    format: int64
                    type: integer
                  lastGap:
                    description: LastGap is when the last gap was found.
                    format: date-time
                    type: string
                  location:
                    description: |-
                      Location is the full address of the archive: pvc://CLAIM/ARTIFACT or
                      s3://BUCKET/PREFIX/ARTIFACT.
                    type: string
                  revision:
                    description: |-
                      Revision is the revision at that moment: of the keyspace default, or of the schedule's
                      keyspace.
                    format: int64
                    type: integer
                  until:
                    description: |-
                      Until is the newest stored moment. It is updated about once a minute, so the archive
                      usually has newer ones.
                    format: date-time
                    type: string
                required:
                - artifact
                - location
                type: object
              conditions:
                description: Conditions of the schedule. The message of Ready says
                  what it does or waits for.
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
              lastScheduleTime:
                description: LastScheduleTime is when the last scheduled backup was
                  due.
                format: date-time
                type: string
              lastSuccessfulBackup:
                description: LastSuccessfulBackup is the name of that backup.
                type: string
              lastSuccessfulTime:
                description: LastSuccessfulTime is when the last successful backup
                  became Complete.
                format: date-time
                type: string
              nextScheduleTime:
                description: NextScheduleTime is when the next backup is due; absent
                  while suspended.
                format: date-time
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status belongs to.
                format: int64
                type: integer
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; allowed are at most 52 characters:
            backups are named after it''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 52
    served: true
    storage: true
    subresources:
      status: {}
