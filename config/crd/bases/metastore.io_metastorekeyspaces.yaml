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
          MetaStoreKeyspace is a store of its own in a MetaStoreCluster: a whole etcd to its clients,
          with an address, limits and certificates that nobody else has.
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
            description: MetaStoreKeyspaceSpec is what the user wants. The operator
              never writes it.
            properties:
              bootstrap:
                description: |-
                  Bootstrap says what the keyspace begins with; left out, it begins empty. It cannot be
                  changed.
                properties:
                  restore:
                    description: |-
                      Restore is the name of a MetaStoreRestore of mode Keyspace in the same namespace, which
                      has to name this keyspace. Clients get the Secret once the restore is complete. If the
                      cluster has data of an earlier object of this name, these stay, and nothing is restored.
                    maxLength: 50
                    minLength: 1
                    type: string
                required:
                - restore
                type: object
              clusterRef:
                description: ClusterRef is the MetaStoreCluster that has the keyspace.
                  It cannot be changed.
                properties:
                  name:
                    description: Name of the MetaStoreCluster.
                    maxLength: 50
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the MetaStoreCluster; the namespace of this object when left out. The
                      cluster has to allow this one in spec.keyspaces.allowedNamespaces.
                    maxLength: 63
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - messageExpression: '''clusterRef.name is %s and cannot become %s;
                    make another keyspace and copy the data''.format([oldSelf.name,
                    self.name])'
                  rule: self == oldSelf
              deletionBackup:
                description: |-
                  DeletionBackup says where and how the last backup is made with deletionPolicy
                  BackupThenDelete, which needs it.
                properties:
                  activeDeadlineSeconds:
                    description: |-
                      ActiveDeadlineSeconds is how long the backup may take, counted from its creation;
                      3600 when left out. After that it fails.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''activeDeadlineSeconds is %s; allowed is
                        10 to 604800''.format([self])'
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
                  compression:
                    description: Compression of the stored backup; Zstd when left
                      out.
                    enum:
                    - Zstd
                    - None
                    type: string
                  destination:
                    description: |-
                      BackupDestination is where backups are stored: in a volume or in a bucket of an
                      S3-compatible store. Each backup gets its own folder there,
                      NAMESPACE/CLUSTER/BACKUP/ID, so that several clusters can use one destination. For the
                      backup of a keyspace alone, the name of the MetaStoreKeyspace takes the place of CLUSTER.
                    properties:
                      objectStore:
                        description: ObjectStore stores backups in a bucket of an
                          S3-compatible store.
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
                            description: Bucket is the name of the bucket. It has
                              to exist.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''bucket is %s; allowed are 3 to
                                63 lower-case letters, digits, dots and dashes''.format([self])'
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
                            - messageExpression: '''endpoint is %s; allowed is a URL
                                such as https://s3.example.org or http://minio.storage.svc:9000''.format([self])'
                              rule: self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')
                          kmsKeyID:
                            description: KMSKeyID is the ID, alias or ARN of the key
                              for aws:kms. Left out, the store chooses the key.
                            maxLength: 2048
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''kmsKeyID is %s; allowed is the
                                ID, alias or ARN of a key, such as alias/backups''.format([self])'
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
                                - messageExpression: '''proxy.noProxy is %s; allowed
                                    is a list such as .example.org,10.0.0.0/8''.format([self])'
                                  rule: self.matches('^[][A-Za-z0-9.:/*_, -]*$')
                              url:
                                description: URL of the proxy, such as http://proxy.example.org:3128.
                                maxLength: 512
                                type: string
                                x-kubernetes-validations:
                                - message: proxy.url is not valid; allowed is a URL
                                    such as http://proxy.example.org:3128, and one
                                    with credentials belongs in urlSecretRef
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
                    - messageExpression: '''a destination has %s; allowed is exactly
                        one of pvc and objectStore''.format([has(self.pvc) ? ''pvc
                        and objectStore'' : ''neither''])'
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
                        description: Requests are what Kubernetes reserves for the
                          container.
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
                      rule: '!has(self.limits) || !(''memory'' in self.limits) ||
                        quantity(string(self.limits[''memory''])).compareTo(quantity(''128Mi''))
                        >= 0'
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
              deletionPolicy:
                description: |-
                  DeletionPolicy says what happens to the data when this object is deleted. Retain, the
                  default, keeps them, and an object of the same name in the same namespace continues with
                  them. Delete deletes them. BackupThenDelete deletes them after a last backup, which
                  deletionBackup describes; if that fails, the object stays until you delete the failed
                  MetaStoreBackup, which starts another one, or choose another policy.
                enum:
                - Retain
                - Delete
                - BackupThenDelete
                type: string
              history:
                description: |-
                  History is how long old values are kept, such as 10m or 1h30m; left out, as long as the
                  cluster keeps its own, or ten minutes if it keeps all.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - messageExpression: '''history is %s; allowed is a duration of 1s
                    or more, such as 10m or 1h30m''.format([self])'
                  rule: self.matches('^([0-9]+(h|m|s))+$') && duration(self) >= duration('1s')
              quota:
                anyOf:
                - type: integer
                - type: string
                description: |-
                  Quota is how large its data may grow; a quarter of the cluster's quota when left out.
                  Beyond it, puts are refused until something is deleted or the quota is raised.
                pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - messageExpression: '''quota is %s; allowed is 1Mi or more''.format([self])'
                  rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
              requestsPerSecond:
                description: |-
                  RequestsPerSecond is how many requests each member serves in a second; 2000 when left
                  out. More of them wait.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''requestsPerSecond is %s; allowed is 1 to 1000000''.format([self])'
                  rule: self >= 1 && self <= 1000000
              secretName:
                description: |-
                  SecretName is the Secret in this namespace that opens the keyspace, and nothing else; the
                  name of this object with -keyspace at its end when left out. It cannot be changed.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - messageExpression: '''secretName is %s; allowed are lower-case letters,
                    digits, hyphens and dots''.format([self])'
                  rule: self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')
              watchers:
                description: Watchers is how many watchers each member serves; 10000
                  when left out.
                format: int64
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''watchers is %s; allowed is 1 to 10000000''.format([self])'
                  rule: self >= 1 && self <= 10000000
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .secretName
              messageExpression: '''secretName is %s and cannot become %s: clients
                read the Secret of that name''.format([has(oldSelf.secretName) ? oldSelf.secretName
                : ''not set'', has(self.secretName) ? self.secretName : ''unset''])'
              rule: has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName)
                || self.secretName == oldSelf.secretName)
            - fieldPath: .bootstrap
              messageExpression: '''bootstrap %s and cannot be changed; to replace
                the data, make a MetaStoreRestore that confirms the name of the keyspace''.format([has(oldSelf.bootstrap)
                ? ''was set'' : ''was not set''])'
              rule: has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap)
                || self.bootstrap == oldSelf.bootstrap)
            - fieldPath: .deletionPolicy
              messageExpression: '''deletionPolicy is %s but deletionBackup is not
                set; it has to say where the last backup goes''.format([self.deletionPolicy])'
              rule: '!has(self.deletionPolicy) || self.deletionPolicy != ''BackupThenDelete''
                || has(self.deletionBackup)'
          status:
            default:
              observedGeneration: -1
            description: |-
              Status is what the operator last reported. Until its first report
              observedGeneration is -1, so that no tool takes the new object for ready.
            properties:
              conditions:
                description: |-
                  Conditions are Ready, Isolated, and while something is being done or is wrong, Reconciling
                  and Stalled. The message of Ready says what the state is, and what the next step is.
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
                  Endpoints are the addresses for clients. Each leads to all members, so one is enough. The
                  first is for pods, the others are in the domains of spec.keyspaces.domains.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              keyspace:
                description: Keyspace is its name in the cluster, as `metastore keyspace
                  list` shows it.
                type: string
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status belongs to.
                format: int64
                type: integer
              quotaBytes:
                description: QuotaBytes is how large they may grow.
                format: int64
                type: integer
              revision:
                description: |-
                  Revision is its newest revision. It is reported with other changes, and otherwise every five
                  minutes.
                format: int64
                type: integer
              secretName:
                description: SecretName is the Secret with the certificates and the
                  first endpoint.
                type: string
              sizeBytes:
                description: |-
                  SizeBytes is how large its data are. It is reported anew when it has changed by a hundredth
                  of the quota.
                format: int64
                type: integer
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
