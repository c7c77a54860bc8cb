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
          MetaStoreBackupSchedule creates MetaStoreBackups on a cron schedule and prunes them by its retention
          policy. It can also archive every change. Deleting it keeps its backups and change archive.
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
            description: MetaStoreBackupScheduleSpec specifies when backups are taken
              and which are kept.
            properties:
              changes:
                description: |-
                  Changes enables point-in-time recovery. An archiver pod continuously archives every change, using the
                  template's destination, compression, encryption and resources. The archive has its own base snapshots
                  and does not depend on the backups. Removing this field keeps the archive.
                properties:
                  everySeconds:
                    description: |-
                      EverySeconds is the interval at which changes are archived. If the cluster is lost, so are the changes
                      not yet archived. Defaults to 10.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''changes.everySeconds is %s; must be between
                        1 and 20''.format([self])'
                      rule: self >= 1 && self <= 20
                  keepDays:
                    description: KeepDays is the length of the recovery window in
                      days. Defaults to 2.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''changes.keepDays is %s; must be between
                        1 and 365''.format([self])'
                      rule: self >= 1 && self <= 365
                type: object
              concurrencyPolicy:
                description: |-
                  ConcurrencyPolicy determines what happens when a backup is due while the previous one is still running.
                  Forbid (default) waits for it to finish. Replace deletes it.
                enum:
                - Forbid
                - Replace
                type: string
              retention:
                description: |-
                  Retention determines which complete backups are kept. If unset, all are. It requires
                  template.spec.deletionPolicy Delete. The last three failed backups are kept.
                properties:
                  daily:
                    description: Daily is the number of days for which the latest
                      backup is kept. Days without a backup are not counted.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.daily is %s; must be between
                        0 and 1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                  keepLast:
                    description: KeepLast is the number of most recent backups to
                      keep.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.keepLast is %s; must be between
                        1 and 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  minKeep:
                    description: MinKeep is the number of most recent backups to keep
                      regardless of the other rules. Defaults to 1.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.minKeep is %s; must be between
                        1 and 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  monthly:
                    description: Monthly is the number of months for which the latest
                      backup is kept.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.monthly is %s; must be between
                        0 and 1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                  weekly:
                    description: Weekly is the number of weeks (from Monday) for which
                      the latest backup is kept.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''retention.weekly is %s; must be between
                        0 and 1000''.format([self])'
                      rule: self >= 0 && self <= 1000
                type: object
                x-kubernetes-validations:
                - message: retention is empty; set at least one of keepLast, daily,
                    weekly and monthly
                  rule: has(self.keepLast) || has(self.daily) || has(self.weekly)
                    || has(self.monthly)
              schedule:
                description: |-
                  Schedule is a cron expression (minute, hour, day of month, month, day of week), such as 30 2 * * * for
                  02:30 every day, or one of @hourly, @daily, @weekly, @monthly and @yearly.
                maxLength: 256
                type: string
                x-kubernetes-validations:
                - messageExpression: '''schedule is %s; must be five fields such as
                    30 2 * * *, or one of @hourly, @daily, @weekly, @monthly and @yearly''.format([self])'
                  rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|[0-9A-Za-z*/,?-]+(
                    +[0-9A-Za-z*/,?-]+){4})$')
              startingDeadlineSeconds:
                description: |-
                  StartingDeadlineSeconds is how late a backup may start; no limit if unset. If several are missed, only
                  the last is taken.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''startingDeadlineSeconds is %s; must be at
                    least 10''.format([self])'
                  rule: self >= 10
              suspend:
                description: |-
                  Suspend pauses scheduled backups and change archiving. On resume, the last missed backup is taken,
                  subject to startingDeadlineSeconds.
                type: boolean
              template:
                description: Template is the template for the MetaStoreBackups.
                properties:
                  spec:
                    description: MetaStoreBackupSpec specifies what to back up, and
                      how.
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
                      ttlSecondsAfterFinished:
                        description: |-
                          TTLSecondsAfterFinished is how long a finished MetaStoreBackup is kept; forever if unset.
                          deletionPolicy applies to its data.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''ttlSecondsAfterFinished is %s; must
                            be at least 0''.format([self])'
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
                    - messageExpression: '''a backup has %s; must have exactly one
                        of clusterRef and keyspaceRef''.format([has(self.clusterRef)
                        ? ''clusterRef and keyspaceRef'' : ''neither''])'
                      rule: has(self.clusterRef) != has(self.keyspaceRef)
                required:
                - spec
                type: object
              timeZone:
                description: |-
                  TimeZone is the IANA time zone for the schedule and for retention, such as Europe/Berlin. If a clock
                  change skips a scheduled time, no backup is taken; if it repeats one, two are. Defaults to UTC.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - messageExpression: '''timeZone is %s; must be a name such as UTC
                    or Europe/Berlin''.format([self])'
                  rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                    && self != 'Local'
            required:
            - schedule
            - template
            type: object
            x-kubernetes-validations:
            - fieldPath: .retention
              messageExpression: '''retention is set but template.spec.deletionPolicy
                is %s; must be Delete with retention, or the artifacts would never
                be deleted''.format([has(self.template.spec.deletionPolicy) ? self.template.spec.deletionPolicy
                : ''not set''])'
              rule: '!has(self.retention) || has(self.template.spec.deletionPolicy)
                && self.template.spec.deletionPolicy == ''Delete'''
            - fieldPath: .template
              messageExpression: '''template.spec.ttlSecondsAfterFinished is %s; use
                retention instead, which keeps the last good backup''.format([self.template.spec.ttlSecondsAfterFinished])'
              rule: '!has(self.template.spec.ttlSecondsAfterFinished)'
            - fieldPath: .template
              message: a schedule cannot be switched between a cluster and a keyspace;
                create another schedule
              rule: has(self.template.spec.clusterRef) == has(oldSelf.template.spec.clusterRef)
            - fieldPath: .template
              messageExpression: '''template.spec.keyspaceRef.name is %s and cannot
                be changed to %s; create another schedule''.format([oldSelf.template.spec.keyspaceRef.name,
                self.template.spec.keyspaceRef.name])'
              rule: '!has(self.template.spec.keyspaceRef) || !has(oldSelf.template.spec.keyspaceRef)
                || self.template.spec.keyspaceRef.name == oldSelf.template.spec.keyspaceRef.name'
            - fieldPath: .template
              messageExpression: '''template.spec.clusterRef.name is %s and cannot
                be changed to %s; create another schedule''.format([oldSelf.template.spec.clusterRef.name,
                self.template.spec.clusterRef.name])'
              rule: '!has(self.template.spec.clusterRef) || !has(oldSelf.template.spec.clusterRef)
                || self.template.spec.clusterRef.name == oldSelf.template.spec.clusterRef.name'
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
              consider a new object ready.
            properties:
              active:
                description: Active lists the names of the running backups.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              backupNow:
                description: BackupNow is the last value of the annotation metastore.io/backup-now
                  that triggered a backup.
                type: string
              changes:
                description: Changes describes the change archive, if spec.changes
                  is set.
                properties:
                  artifact:
                    description: |-
                      Artifact is the archive's directory in the destination, below subPath if set:
                      NAMESPACE/CLUSTER/SCHEDULE-changes/ID or NAMESPACE/KEYSPACE/SCHEDULE-changes/ID. ID is a prefix of the
                      schedule's UID.
                    type: string
                  from:
                    description: |-
                      From is the start of the recovery window. It is rounded up to a second, and unset until the archive
                      reaches that time.
                    format: date-time
                    type: string
                  gapBackup:
                    description: GapBackup is the last MetaStoreBackup that was created
                      because of a gap.
                    type: string
                  gaps:
                    description: |-
                      Gaps is the number of times that the archive has missed changes. A point in time within a gap cannot be
                      restored.
                    format: int64
                    type: integer
                  lastGap:
                    description: LastGap is when the last gap was detected.
                    format: date-time
                    type: string
                  location:
                    description: |-
                      Location is the URL of the archive: pvc://CLAIM/ARTIFACT, or BUCKET/PREFIX/ARTIFACT after s3://,
                      azblob:// or gs://.
                    type: string
                  revision:
                    description: Revision is the latest archived revision of the default
                      keyspace, or of the schedule's keyspace.
                    format: int64
                    type: integer
                  until:
                    description: |-
                      Until is the end of the recovery window. It is updated about once a minute, so the archive usually
                      extends further.
                    format: date-time
                    type: string
                required:
                - artifact
                - location
                type: object
              conditions:
                description: Conditions of the schedule. The message of Ready gives
                  its current state.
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
                description: LastSuccessfulBackup is the name of the last successful
                  backup.
                type: string
              lastSuccessfulTime:
                description: LastSuccessfulTime is when the last successful backup
                  became Complete.
                format: date-time
                type: string
              nextScheduleTime:
                description: NextScheduleTime is when the next backup is due. Unset
                  while suspended.
                format: date-time
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status reflects.
                format: int64
                type: integer
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s; must be at most 52 characters:
            backups are named after it''.format([self.metadata.name])'
          rule: size(self.metadata.name) <= 52
    served: true
    storage: true
    subresources:
      status: {}
