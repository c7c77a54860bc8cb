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
          MetaStoreCluster is a replicated metadata store that speaks the etcd v3 API.

          Its StatefulSet and the Service for clients have the same name; the headless
          Service is called `<name>-peers`.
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
            description: MetaStoreClusterSpec is what the user wants. The operator
              never writes it.
            properties:
              auth:
                description: |-
                  Auth makes clients log in as a user; left out, every client may do everything. It
                  does not protect the port for members: see tls.peer. If you remove it, the operator
                  turns the check off and keeps users and roles; a check that somebody else turned on
                  stays on. Without spec.tls.client, passwords cross the network unencrypted.
                properties:
                  rootCredentialsSecretRef:
                    description: |-
                      RootCredentialsSecretRef is a Secret with the password of the user root under the
                      key password, as in the type kubernetes.io/basic-auth. The key username is optional;
                      if it exists, it has to be root. The operator creates that user, and changes the
                      password when the Secret changes.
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
                  Bootstrap fills the new cluster from a backup; left out, it begins empty. It
                  cannot be changed, and has no effect once the cluster has begun.
                properties:
                  restore:
                    description: |-
                      Restore is the name of a MetaStoreRestore of mode NewCluster in the same
                      namespace, which has to name this cluster. The first member starts once the
                      restore has filled its volume.
                    maxLength: 50
                    minLength: 1
                    type: string
                required:
                - restore
                type: object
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
                  DeletionPolicy says what happens to the volumes when the cluster is deleted.
                  Retain, the default, keeps them, and a new cluster of the same name continues with
                  them. Delete deletes them. BackupThenDelete deletes them after a last backup,
                  which deletionBackup describes; if that fails, the cluster stays until you choose
                  another policy.
                enum:
                - Retain
                - Delete
                - BackupThenDelete
                type: string
              engine:
                default: RocksDB
                description: |-
                  Engine is where members keep the data: in RocksDB on the volume, or in memory,
                  with a log and dumps on the volume. It cannot be changed.
                enum:
                - Memory
                - RocksDB
                type: string
                x-kubernetes-validations:
                - messageExpression: '''engine is %s and cannot become %s; make a
                    new cluster and copy the data''.format([oldSelf, self])'
                  rule: self == oldSelf
              hibernated:
                description: |-
                  Hibernated stops every member and keeps the volumes. Set it to false to start the
                  members again.
                type: boolean
              image:
                description: |-
                  Image is the server image; the operator's default when left out. An image without tag and
                  digest gets its tag from version, or else from the image that the members run or begin
                  with. If you remove this field, the members return to status.defaultImage, but keep their
                  own version if that is newer.
                maxLength: 512
                type: string
                x-kubernetes-validations:
                - messageExpression: '''image is %s; allowed is an image reference
                    such as registry.example/metastore:1.2.3''.format([self])'
                  rule: self.matches('^[^ :@/]+(:[0-9]+/[^ :@]+|/[^ :@]+)?(:[0-9A-Za-z_][0-9A-Za-z_.-]*)?(@sha256:[0-9a-f]{64})?$')
              imagePullPolicy:
                description: |-
                  ImagePullPolicy says when nodes pull the image; left out, Kubernetes decides by
                  the image's tag.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              keyspaces:
                description: |-
                  Keyspaces lets MetaStoreKeyspaces have stores of their own in this cluster; left out, it
                  serves none. It needs members of version 0.2.0 or newer. Setting it for the first time
                  restarts them one after the other. Later keyspaces restart none.

                  If you take it away, clients no longer reach the keyspaces under the names of their
                  Services. The data stay, and are reached again once you set it again.
                properties:
                  allowedNamespaces:
                    description: |-
                      AllowedNamespaces are the namespaces whose MetaStoreKeyspaces this cluster serves; left
                      out, only its own.
                    properties:
                      from:
                        description: |-
                          From is Same for the cluster's own namespace, Selector for those with certain labels, or
                          All.
                        enum:
                        - Same
                        - Selector
                        - All
                        type: string
                      selector:
                        description: Selector chooses namespaces by their labels.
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
                        is %s; from Selector needs a selector, and the others allow
                        none''.format([self.from, has(self.selector) ? ''set'' : ''not
                        set''])'
                      rule: has(self.selector) == (self.from == 'Selector')
                  domains:
                    description: |-
                      Domains are further DNS domains for clients that do not know the names of Services, such
                      as nodes: with stores.example.org, the keyspace a is also a.stores.example.org. Your DNS
                      has to lead *.stores.example.org to the members. Take this DNS record away before you take
                      a domain away: later, its clients would get to the keyspace default. A change restarts the
                      members one after the other.
                    items:
                      maxLength: 180
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - messageExpression: '''keyspaces.domains has %s; allowed are
                        DNS names in lower case such as stores.example.org''.format([self.filter(d,
                        !d.matches(''^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$''))[0]])'
                      rule: self.all(d, d.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
                  limits:
                    description: |-
                      Limits are the most that a MetaStoreKeyspace gets, whatever it asks for; left out, it gets what
                      it asks for.
                    properties:
                      quota:
                        anyOf:
                        - type: integer
                        - type: string
                        description: Quota is the largest quota of a keyspace.
                        pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - messageExpression: '''limits.quota is %s; allowed is 1Mi
                            or more''.format([self])'
                          rule: quantity(string(self)).compareTo(quantity('1Mi'))
                            >= 0
                      requestsPerSecond:
                        description: RequestsPerSecond is the most requests a second
                          that each member serves for one keyspace.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''limits.requestsPerSecond is %s; allowed
                            is 1 to 1000000''.format([self])'
                          rule: self >= 1 && self <= 1000000
                      watchers:
                        description: Watchers is how many watchers of a keyspace each
                          member serves at most.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''limits.watchers is %s; allowed is
                            1 to 10000000''.format([self])'
                          rule: self >= 1 && self <= 10000000
                    type: object
                  maxGroups:
                    description: |-
                      MaxGroups is how many Raft groups the cluster may get; 1 when left out. Each group has a leader of
                      its own, so that the writes of many keyspaces use more than one member. When a leader has too much
                      to do, the operator adds a group and moves keyspaces to it. Their clients are served meanwhile. It
                      adds none before an upgrade is finished. A group cannot be removed.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''keyspaces.maxGroups is %s; allowed is
                        1 to 64''.format([self])'
                      rule: self >= 1 && self <= 64
                type: object
              networkPolicy:
                description: |-
                  NetworkPolicy lets the operator make a NetworkPolicy, so that only members reach
                  port 2380; left out, there is none. Without the policy and without tls.peer, every
                  pod that reaches this port can act as a member, and read and change everything.

                  The network of the Kubernetes cluster has to enforce such policies. In a service mesh that
                  tunnels connections, such as Istio's ambient mode, the policy does not protect port 2380:
                  set spec.tls.peer.mode to Required. Policies add up: without clientsFrom, this policy also
                  opens all other ports that a policy of yours restricts.
                properties:
                  clientsFrom:
                    description: |-
                      ClientsFrom are those who may reach all other ports; left out, everybody may. Name
                      all who need them: your clients, the operator, the cluster's own pods, which include
                      backups, and Prometheus.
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
                description: |-
                  Paused stops the operator from changing anything but the addresses of keyspaces, which
                  follow the pods; it goes on reporting the status.
                type: boolean
              podTemplate:
                description: |-
                  PodTemplate changes the pods of the members. A change restarts them one after the
                  other.
                properties:
                  metadata:
                    description: PodMetadata are labels and annotations added to each
                      pod.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations that are added to each pod, except
                          those of metastore.io/.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.metadata.annotations has
                            %s; annotations of metastore.io/ belong to the operator''.format([self.filter(k,
                            k.startsWith(''metastore.io/''))])'
                          rule: self.all(k, !k.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: |-
                          Labels that are added to each pod, except those of app.kubernetes.io/ and
                          metastore.io/.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.metadata.labels has %s;
                            labels of app.kubernetes.io/ and metastore.io/ belong
                            to the operator''.format([self.filter(k, k.startsWith(''app.kubernetes.io/'')
                            || k.startsWith(''metastore.io/''))])'
                          rule: self.all(k, !k.startsWith('app.kubernetes.io/') &&
                            !k.startsWith('metastore.io/'))
                    type: object
                  probes:
                    description: |-
                      ProbesOverlay changes how often the probes ask a member, and how many failures
                      they allow.
                    properties:
                      liveness:
                        description: |-
                          Liveness restarts a member that hangs. By default it asks every 10 seconds and
                          allows 6 failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is how many checks in a
                              row have to fail before Kubernetes acts.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; allowed
                                is 1 to 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the time between two checks.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; allowed is
                                1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: |-
                              TimeoutSeconds is how long the member may take to answer; 5 when left out, for
                              readiness 3.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; allowed
                                is 1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                      readiness:
                        description: |-
                          Readiness takes a member without a quorum out of the Service. By default it asks
                          every 2 seconds and allows 3 failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is how many checks in a
                              row have to fail before Kubernetes acts.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; allowed
                                is 1 to 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the time between two checks.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; allowed is
                                1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: |-
                              TimeoutSeconds is how long the member may take to answer; 5 when left out, for
                              readiness 3.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; allowed
                                is 1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                      startup:
                        description: |-
                          Startup restarts a member that does not start in time. By default it asks every
                          second and allows 600 failures.
                        properties:
                          failureThreshold:
                            description: FailureThreshold is how many checks in a
                              row have to fail before Kubernetes acts.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''failureThreshold is %s; allowed
                                is 1 to 86400''.format([self])'
                              rule: self >= 1 && self <= 86400
                          periodSeconds:
                            description: PeriodSeconds is the time between two checks.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''periodSeconds is %s; allowed is
                                1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                          timeoutSeconds:
                            description: |-
                              TimeoutSeconds is how long the member may take to answer; 5 when left out, for
                              readiness 3.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''timeoutSeconds is %s; allowed
                                is 1 to 300''.format([self])'
                              rule: self >= 1 && self <= 300
                        type: object
                    type: object
                  spec:
                    description: PodSpecOverlay has the fields of a pod's spec that
                      users may set.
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
                        description: NodeSelector has the labels that a node needs
                          to run a member.
                        type: object
                      priorityClassName:
                        description: PriorityClassName is the priority class of the
                          pods.
                        maxLength: 253
                        type: string
                      securityContext:
                        description: |-
                          PodSecurityOverlay chooses the user, the groups and the SELinux label of the pods.
                          Members cannot run as root.
                        properties:
                          fsGroup:
                            description: FSGroup is the group that owns the volume's
                              files; 65532 when left out.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.fsGroup
                                is %s; allowed is 1 to 2147483647''.format([self])'
                              rule: self >= 1 && self <= 2147483647
                          fsGroupChangePolicy:
                            description: |-
                              FSGroupChangePolicy says when the volume's files are given to fsGroup: at every
                              start (Always), or only if the volume's top folder has another group
                              (OnRootMismatch, the default).
                            enum:
                            - OnRootMismatch
                            - Always
                            type: string
                          runAsGroup:
                            description: RunAsGroup is the group ID of the server;
                              65532 when left out.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.runAsGroup
                                is %s; allowed is 1 to 2147483647: members do not
                                run as root''.format([self])'
                              rule: self >= 1 && self <= 2147483647
                          runAsUser:
                            description: RunAsUser is the user ID of the server; 65532
                              when left out.
                            format: int64
                            type: integer
                            x-kubernetes-validations:
                            - messageExpression: '''podTemplate.spec.securityContext.runAsUser
                                is %s; allowed is 1 to 2147483647: members do not
                                run as root''.format([self])'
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
                      terminationGracePeriodSeconds:
                        description: |-
                          TerminationGracePeriodSeconds is how long a member may take to stop, which
                          includes handing over the leadership and writing its data out; 30 when left out.
                        format: int64
                        type: integer
                        x-kubernetes-validations:
                        - messageExpression: '''podTemplate.spec.terminationGracePeriodSeconds
                            is %s; allowed is 5 to 3600''.format([self])'
                          rule: self >= 5 && self <= 3600
                      tolerations:
                        description: Tolerations are the taints of nodes that members
                          accept.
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
                          TopologySpreadConstraints replace the operator's defaults, which spread members over
                          nodes and zones where possible. An empty list turns those off. Neither affects
                          spec.requiredSpread.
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
                    type: object
                type: object
              repair:
                description: |-
                  Repair says what the operator does by itself when a member, a node or the quorum
                  is lost.
                properties:
                  gracePeriod:
                    description: |-
                      GracePeriod is how long a loss must have lasted before the operator gives data up,
                      such as 30s or 5m. When left out, it is 30 seconds for a member whose data are
                      gone or damaged, and 5 minutes for a lost node or quorum.
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''repair.gracePeriod is %s; allowed is a
                        duration such as 30s or 5m, of 1s to 24h''.format([self])'
                      rule: self.matches('^([0-9]+(h|m|s))+$') && duration(self) >=
                        duration('1s') && duration(self) <= duration('24h')
                  lostNode:
                    description: |-
                      LostNode says what happens to a member whose node does not respond. Wait, the
                      default, waits for the node. Replace gives up the member and its volume. Once the
                      Node object is deleted, members whose volumes are bound to that node are lost with
                      either policy.
                    enum:
                    - Wait
                    - Replace
                    type: string
                  mode:
                    description: |-
                      Mode says what happens to a member whose data are lost or damaged. Automatic, the
                      default, replaces it while the others have a quorum. Manual only reports it:
                      remove it from the cluster yourself, and a new member takes its place.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  quorumLoss:
                    description: |-
                      QuorumLoss says what happens when so many members have lost their data that no
                      quorum can come back. Wait, the default, waits until you allow the recovery.
                      Recover starts the cluster anew from the best member that is left; writes that
                      only lost members had are lost.
                    enum:
                    - Wait
                    - Recover
                    type: string
                type: object
              replicas:
                description: |-
                  Replicas is the number of voting members: 1, 3, 5 or 7. An even number
                  tolerates no more failures than the odd one below it.
                format: int32
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''replicas is %s; allowed are 1, 3, 5 and 7''.format([self])'
                  rule: self in [1, 3, 5, 7]
              requiredSpread:
                description: |-
                  RequiredSpread requires that no node (Nodes) or no zone (Zones) runs so many members that
                  its failure loses quorum: at most 1 of 3, 2 of 5, or 3 of 7. That takes three nodes or zones.
                  A pod that does not fit stays Pending. Left out, spreading is only preferred.

                  It applies in addition to the rules in podTemplate, but replaces a DoNotSchedule constraint
                  with the same topologyKey. A change causes a rolling restart, and so does scaling to or from
                  5 or 7 members while it is set.
                enum:
                - Nodes
                - Zones
                type: string
              resources:
                description: |-
                  Resources are the requests and limits of each member's container. RocksDB's memory
                  and the limit of Go's heap (GOMEMLIMIT) follow from the memory limit. A change
                  restarts the members one after the other.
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
              rocksdb:
                description: |-
                  RocksDB tunes the engine RocksDB; left out, its settings follow from the
                  container's limits. A change restarts the members one after the other.
                properties:
                  blockCacheSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      BlockCacheSize is the memory for uncompressed blocks, indexes and filters; a
                      quarter of the container's memory when left out.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.blockCacheSize is %s; allowed
                        is 1Mi or more''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
                  bloomBitsPerKey:
                    description: |-
                      BloomBitsPerKey is the size of the bloom filters, in bits for each key; 10 when
                      left out, 0 turns them off.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.bloomBitsPerKey is %s; allowed
                        is 0 to 32''.format([self])'
                      rule: self >= 0 && self <= 32
                  bytesPerSync:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      BytesPerSync is how many bytes of a file are written before the kernel is asked to
                      start writing them out; 1Mi when left out, 0 leaves it to the kernel.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.bytesPerSync is %s; allowed is
                        0 to 1Gi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('0')) >= 0 &&
                        quantity(string(self)).compareTo(quantity('1Gi')) <= 0
                  compression:
                    description: Compression of RocksDB's files; LZ4 when left out.
                    enum:
                    - None
                    - Snappy
                    - LZ4
                    - ZSTD
                    type: string
                  level0FileNumCompactionTrigger:
                    description: Level0FileNumCompactionTrigger is the number of level-0
                      files that starts a compaction; 4 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0FileNumCompactionTrigger
                        is %s; allowed is 1 to 1000''.format([self])'
                      rule: self >= 1 && self <= 1000
                  level0SlowdownWritesTrigger:
                    description: Level0SlowdownWritesTrigger is the number of level-0
                      files that slows writers down; 20 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0SlowdownWritesTrigger is
                        %s; allowed is 2 to 1000''.format([self])'
                      rule: self >= 2 && self <= 1000
                  level0StopWritesTrigger:
                    description: Level0StopWritesTrigger is the number of level-0
                      files that stops writers; 36 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.level0StopWritesTrigger is %s;
                        allowed is 3 to 1000''.format([self])'
                      rule: self >= 3 && self <= 1000
                  maxBackgroundJobs:
                    description: |-
                      MaxBackgroundJobs is how many flushes and compactions may run at the same time;
                      when left out, one for each processor, but at least 2 and at most 8.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxBackgroundJobs is %s; allowed
                        is 2 to 64''.format([self])'
                      rule: self >= 2 && self <= 64
                  maxOpenFiles:
                    description: |-
                      MaxOpenFiles is how many files RocksDB may keep open; 1024 when left out, -1 for
                      any number.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxOpenFiles is %s; allowed is
                        -1 or 64 to 1000000''.format([self])'
                      rule: self == -1 || (self >= 64 && self <= 1000000)
                  maxWriteBufferNumber:
                    description: |-
                      MaxWriteBufferNumber is how many memtables there may be, including the one that is
                      being written; 4 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.maxWriteBufferNumber is %s; allowed
                        is 2 to 16''.format([self])'
                      rule: self >= 2 && self <= 16
                  profile:
                    description: |-
                      Profile Auto, the default, derives every setting from the container's limits.
                      Custom takes the settings that are given here and derives the others.
                    enum:
                    - Auto
                    - Custom
                    type: string
                  writeBufferSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      WriteBufferSize is the size of one memtable. When left out, it is 1/32 of the
                      container's memory, but at least 4Mi and at most 64Mi.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''rocksdb.writeBufferSize is %s; allowed
                        is 1Mi to 4Gi''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('1Mi')) >= 0
                        && quantity(string(self)).compareTo(quantity('4Gi')) <= 0
                type: object
                x-kubernetes-validations:
                - messageExpression: '''rocksdb.profile is %s but single settings
                    are set; they are allowed only with profile Custom''.format([has(self.profile)
                    ? self.profile : ''Auto''])'
                  rule: (has(self.profile) && self.profile == 'Custom') || !(has(self.blockCacheSize)
                    || has(self.writeBufferSize) || has(self.maxWriteBufferNumber)
                    || has(self.maxBackgroundJobs) || has(self.bloomBitsPerKey) ||
                    has(self.compression) || has(self.maxOpenFiles) || has(self.level0FileNumCompactionTrigger)
                    || has(self.level0SlowdownWritesTrigger) || has(self.level0StopWritesTrigger)
                    || has(self.bytesPerSync))
                - messageExpression: '''rocksdb.level0SlowdownWritesTrigger is %s;
                    allowed is more than level0FileNumCompactionTrigger, which is
                    %s''.format([has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20, has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger
                    : 4])'
                  rule: '(has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20) > (has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger
                    : 4)'
                - messageExpression: '''rocksdb.level0StopWritesTrigger is %s; allowed
                    is more than level0SlowdownWritesTrigger, which is %s''.format([has(self.level0StopWritesTrigger)
                    ? self.level0StopWritesTrigger : 36, has(self.level0SlowdownWritesTrigger)
                    ? self.level0SlowdownWritesTrigger : 20])'
                  rule: '(has(self.level0StopWritesTrigger) ? self.level0StopWritesTrigger
                    : 36) > (has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger
                    : 20)'
              server:
                description: |-
                  Server holds the settings that both engines have. A change restarts the members
                  one after the other.
                properties:
                  autoCompaction:
                    description: |-
                      AutoCompaction deletes old revisions regularly. Left out, they are kept until a
                      client compacts.
                    properties:
                      mode:
                        description: 'Mode says what retention counts: time with Periodic,
                          revisions with Revision.'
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
                        allowed with mode Periodic is a duration such as 1h or 30m''.format([self.retention])'
                      rule: self.mode != 'Periodic' || self.retention.matches('^([0-9]+(h|m|s))+$')
                    - fieldPath: .retention
                      messageExpression: '''server.autoCompaction.retention is %s;
                        allowed with mode Revision is a number of revisions such as
                        10000''.format([self.retention])'
                      rule: self.mode != 'Revision' || self.retention.matches('^[1-9][0-9]{0,17}$')
                  electionTimeoutMillis:
                    description: |-
                      ElectionTimeoutMillis is how long a follower waits without a heartbeat before it
                      stands for election, in milliseconds; 1000 when left out. It has to be at least
                      five times the heartbeat interval.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.electionTimeoutMillis is %s; allowed
                        is 50 to 50000''.format([self])'
                      rule: self >= 50 && self <= 50000
                  heartbeatIntervalMillis:
                    description: |-
                      HeartbeatIntervalMillis is the time between two heartbeats of the leader, in
                      milliseconds; 100 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.heartbeatIntervalMillis is %s;
                        allowed is 10 to 10000''.format([self])'
                      rule: self >= 10 && self <= 10000
                  quotaBackendBytes:
                    anyOf:
                    - type: integer
                    - type: string
                    description: |-
                      QuotaBackendBytes is the size of the data at which the cluster raises
                      NOSPACE and takes no more writes. If the volume is too small for it and the log,
                      the operator lowers it and says so in the condition ConfigValid.

                      The default is 2Gi. It is less if the volume is small, or with engine Memory the
                      memory limit; with storage.autoGrow it is a third of the volume. The default grows
                      with the volume. Members use the new value from their next start. They are restarted
                      for it only if the old value has raised NOSPACE.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''server.quotaBackendBytes is %s; allowed
                        is 16Mi or more''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('16Mi')) >=
                        0
                  snapshotCount:
                    description: |-
                      SnapshotCount is the number of log entries after which the data are written out and
                      the log is shortened; 10000 when left out.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''server.snapshotCount is %s; allowed is
                        100 or more''.format([self])'
                      rule: self >= 100
                type: object
                x-kubernetes-validations:
                - messageExpression: '''server.electionTimeoutMillis is %s; allowed
                    is at least 5 x heartbeatIntervalMillis, which is %s''.format([has(self.electionTimeoutMillis)
                    ? self.electionTimeoutMillis : 1000, has(self.heartbeatIntervalMillis)
                    ? self.heartbeatIntervalMillis : 100])'
                  rule: '(has(self.electionTimeoutMillis) ? self.electionTimeoutMillis
                    : 1000) >= 5 * (has(self.heartbeatIntervalMillis) ? self.heartbeatIntervalMillis
                    : 100)'
              storage:
                description: Storage is the volume of each member. Both engines need
                  one.
                properties:
                  autoGrow:
                    description: AutoGrow lets full volumes grow beyond size; left
                      out, they do not.
                    properties:
                      maxSize:
                        anyOf:
                        - type: integer
                        - type: string
                        description: |-
                          MaxSize is the size up to which the volumes grow, by half of their size at a time.
                          They grow when a full volume has stopped a member. Unless server.quotaBackendBytes
                          is set, they also grow when the data have reached the quota and no space can be
                          freed.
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
                      Size of each volume. It can be raised if the storage class allows expansion, but
                      not lowered.
                    pattern: ^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - messageExpression: '''storage.size is %s; allowed is 256Mi or
                        more''.format([self])'
                      rule: quantity(string(self)).compareTo(quantity('256Mi')) >=
                        0
                  storageClassName:
                    description: |-
                      StorageClassName of the volumes; Kubernetes' default class when left out. After a
                      change, the members are replaced one at a time by members on the new class, which
                      needs at least three.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - size
                type: object
                x-kubernetes-validations:
                - fieldPath: .size
                  messageExpression: '''storage.size is %s and cannot shrink to %s;
                    allowed is the same size or more''.format([oldSelf.size, self.size])'
                  rule: quantity(string(self.size)).compareTo(quantity(string(oldSelf.size)))
                    >= 0
                - fieldPath: .storageClassName
                  messageExpression: '''storage.storageClassName is %s and cannot
                    become unset; name the class to move to''.format([has(oldSelf.storageClassName)
                    ? oldSelf.storageClassName : ''unset''])'
                  rule: has(self.storageClassName) || !has(oldSelf.storageClassName)
                - fieldPath: .autoGrow
                  messageExpression: '''storage.autoGrow.maxSize is %s; allowed is
                    storage.size, which is %s, or more''.format([self.autoGrow.maxSize,
                    self.size])'
                  rule: '!has(self.autoGrow) || quantity(string(self.autoGrow.maxSize)).compareTo(quantity(string(self.size)))
                    >= 0'
              tls:
                description: |-
                  TLS encrypts the connections of clients and between members; left out, nothing is
                  encrypted.
                properties:
                  client:
                    description: Client is about connections of clients; left out,
                      they are not encrypted.
                    properties:
                      clientCertificates:
                        description: |-
                          ClientCertificates says whether clients have to show a certificate that the source's
                          authority has signed: Ignored, the default, or Required. Clients without TLS, which
                          mode Permissive accepts, need none. If members check users, a client without a
                          password acts as the user whose name is its certificate's common name. With the name
                          root, it may do everything.
                        enum:
                        - Ignored
                        - Required
                        type: string
                      mode:
                        description: |-
                          Mode Disabled accepts only connections without TLS, Required only those with TLS,
                          Permissive both. It can be changed at any time: between Disabled and Required, the
                          members go through Permissive by themselves. To avoid errors, set Permissive first,
                          then change all clients, and only then set the final mode.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      operatorSecretRef:
                        description: |-
                          OperatorSecretRef is a Secret with the certificate that the operator shows to
                          members, as tls.crt and tls.key. It is only for a source with secretRef, which
                          needs it if clientCertificates is Required.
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
                        description: Source of the members' certificate. Only mode
                          Disabled needs none.
                        properties:
                          certManager:
                            description: |-
                              CertManager lets cert-manager issue the certificates. The operator makes the
                              Certificate objects with the right names.
                            properties:
                              issuerRef:
                                description: |-
                                  CertManagerIssuer is an issuer of cert-manager. It has to write its authority to
                                  the Secret's ca.crt.
                                properties:
                                  group:
                                    description: Group of that kind; cert-manager.io
                                      when left out.
                                    maxLength: 253
                                    type: string
                                  kind:
                                    description: Kind of the issuer, such as ClusterIssuer;
                                      Issuer when left out.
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
                              SecretRef is a Secret with tls.crt, tls.key and ca.crt that you keep up to date,
                              for example with cert-manager.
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
                            description: |-
                              SelfSigned lets the operator make an authority for this cluster, and issue and
                              renew the certificates.
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: a source is to have exactly one of selfSigned,
                            secretRef and certManager
                          rule: '[has(self.selfSigned), has(self.secretRef), has(self.certManager)].filter(x,
                            x).size() == 1'
                    required:
                    - mode
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''tls.client.mode is %s but tls.client.source
                        is not set; allowed is one of selfSigned, secretRef and certManager''.format([self.mode])'
                      rule: self.mode == 'Disabled' || has(self.source)
                    - message: tls.client.operatorSecretRef is set but tls.client.source.secretRef
                        is not; with another source the operator sees to its own certificate
                      rule: '!has(self.operatorSecretRef) || has(self.source) && has(self.source.secretRef)'
                    - message: tls.client.clientCertificates is Required with source.secretRef
                        but tls.client.operatorSecretRef is not set; the operator
                        is a client too and needs a certificate that source.secretRef's
                        ca.crt vouches for
                      rule: '!has(self.clientCertificates) || self.clientCertificates
                        != ''Required'' || !has(self.source) || !has(self.source.secretRef)
                        || has(self.operatorSecretRef)'
                  peer:
                    description: |-
                      Peer is about connections between members, on which both sides show a certificate;
                      left out, they are not encrypted. Every pod that reaches port 2380 can then act as a
                      member, even with spec.auth, unless spec.networkPolicy keeps it away.
                    properties:
                      mode:
                        description: |-
                          Mode Disabled accepts only connections without TLS, Required only those with TLS,
                          Permissive both. It can be changed at any time: between Disabled and Required, the
                          members go through Permissive by themselves. Only Required asks everybody for a
                          certificate.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      source:
                        description: |-
                          Source of the members' certificate. Anybody with a certificate of the same authority
                          can act as a member. So use an authority that signs nothing else, and another one
                          for clients. Only mode Disabled needs none.
                        properties:
                          certManager:
                            description: |-
                              CertManager lets cert-manager issue the certificates. The operator makes the
                              Certificate objects with the right names.
                            properties:
                              issuerRef:
                                description: |-
                                  CertManagerIssuer is an issuer of cert-manager. It has to write its authority to
                                  the Secret's ca.crt.
                                properties:
                                  group:
                                    description: Group of that kind; cert-manager.io
                                      when left out.
                                    maxLength: 253
                                    type: string
                                  kind:
                                    description: Kind of the issuer, such as ClusterIssuer;
                                      Issuer when left out.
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
                              SecretRef is a Secret with tls.crt, tls.key and ca.crt that you keep up to date,
                              for example with cert-manager.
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
                            description: |-
                              SelfSigned lets the operator make an authority for this cluster, and issue and
                              renew the certificates.
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: a source is to have exactly one of selfSigned,
                            secretRef and certManager
                          rule: '[has(self.selfSigned), has(self.secretRef), has(self.certManager)].filter(x,
                            x).size() == 1'
                    required:
                    - mode
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''tls.peer.mode is %s but tls.peer.source
                        is not set; allowed is one of selfSigned, secretRef and certManager''.format([self.mode])'
                      rule: self.mode == 'Disabled' || has(self.source)
                type: object
              update:
                description: Update says how a change reaches the running members.
                properties:
                  finishUpgrade:
                    description: |-
                      FinishUpgrade is the version whose upgrade the operator finishes once all members run it,
                      as in status.version. The cluster then uses that version's features, and cannot be rolled
                      back. The field has no effect on any other version, so it can stay in the manifest: the next
                      upgrade can be rolled back until you change it.
                    maxLength: 128
                    type: string
                  minReadySeconds:
                    description: |-
                      MinReadySeconds is how long a restarted member must have been ready before
                      the next is restarted; 0 when left out.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - messageExpression: '''update.minReadySeconds is %s; allowed
                        is 0 to 3600''.format([self])'
                      rule: self >= 0 && self <= 3600
                  preUpdateBackup:
                    description: |-
                      PreUpdateBackup makes a backup before the first member is restarted with another
                      image, and keeps it. If the backup fails, the members keep their image. Members
                      that do not work are replaced without waiting for it.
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
                  strategy:
                    description: |-
                      Strategy says who restarts the members after a change. RollingUpdate, the default,
                      restarts one after the other, the leader last. OnDelete waits until you delete
                      their pods. Either way, an outdated pod that does not work is replaced at once.
                    enum:
                    - RollingUpdate
                    - OnDelete
                    type: string
                type: object
              version:
                description: |-
                  Version of the server; it is the tag of the image. It can be changed by one minor version
                  at a time, and back until the upgrade is finished. Left out, the cluster keeps the version
                  that it began with, even if a later operator has another default. If you remove it, the
                  members keep their version if all of them run it, or else return to the previous version.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - messageExpression: '''version is %s; allowed is a version such as
                    1.2.3 or v1.2.3-rc.1''.format([self])'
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
              messageExpression: '''image is %s and version is %s; with a version
                the image has to come without tag and digest, with a tag or digest
                there is no version''.format([self.image, self.version])'
              rule: '!has(self.image) || !has(self.version) || !self.image.matches(''(:[^/]+|@[^/]+)$'')'
            - fieldPath: .server
              messageExpression: '''server.quotaBackendBytes is %s; allowed is at
                most storage.size, which is %s''.format([self.server.quotaBackendBytes,
                self.storage.size])'
              rule: '!has(self.server) || !has(self.server.quotaBackendBytes) || quantity(string(self.server.quotaBackendBytes)).compareTo(quantity(string(self.storage.size)))
                <= 0'
            - fieldPath: .bootstrap
              messageExpression: '''bootstrap %s and cannot be changed; how a cluster
                of %s members began is settled''.format([has(oldSelf.bootstrap) ?
                ''was set'' : ''was not set'', self.replicas])'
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
              alarms:
                description: Alarms that the cluster has raised.
                items:
                  description: AlarmStatus is an alarm that the cluster has raised.
                  properties:
                    member:
                      description: Member is the pod of that member; empty if it has
                        none.
                      type: string
                    memberID:
                      description: |-
                        MemberID is the member that the alarm names, in hexadecimal; 0 if it names the
                        whole cluster.
                      type: string
                    type:
                      description: |-
                        AlarmType is the kind of an alarm, with etcd's names. NOSPACE: the data have
                        reached the quota, and puts are refused. CORRUPT: the members' data differ, and
                        reads and writes are refused.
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
                  Architectures are the architectures of nodes that may run new pods, unless spec.podTemplate
                  names some; absent if all may.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              auth:
                description: Auth says whether members check users; absent if they
                  neither do nor should.
                properties:
                  enabled:
                    description: Enabled is true while members check users and passwords.
                    type: boolean
                required:
                - enabled
                type: object
              clusterID:
                description: |-
                  ClusterID is the ID of the Raft cluster, in hexadecimal. Only a restore in place
                  changes it.
                type: string
              conditions:
                description: |-
                  Conditions of the cluster. Ready is True when it serves and is as the spec says;
                  else its message says why not. Stalled is True while the operator waits for a
                  person, and its message says for what.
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
                  DefaultImage is what members run while the spec names neither version nor image.
                  At first it is the operator's default when the cluster began; later, the image of
                  the last spec.version that all members ran.
                type: string
              effectiveTuning:
                description: |-
                  EffectiveTuning are the memory settings that follow from the spec and the
                  container's limits.
                properties:
                  confirmedBy:
                    description: ConfirmedBy is how many members report that they
                      run with these settings.
                    format: int32
                    type: integer
                  goMemLimitBytes:
                    description: GoMemLimitBytes is the soft limit of the Go heap,
                      as in GOMEMLIMIT.
                    format: int64
                    type: integer
                  quotaBackendBytes:
                    description: QuotaBackendBytes is the size of the data at which
                      puts are refused.
                    format: int64
                    type: integer
                  rocksdb:
                    description: RocksDB has the settings in use, as in spec.rocksdb;
                      absent with engine Memory.
                    properties:
                      blockCacheBytes:
                        format: int64
                        type: integer
                      bloomBitsPerKey:
                        format: int32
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
                        type: integer
                      level0SlowdownWritesTrigger:
                        format: int32
                        type: integer
                      level0StopWritesTrigger:
                        format: int32
                        type: integer
                      maxBackgroundJobs:
                        format: int32
                        type: integer
                      maxOpenFiles:
                        format: int32
                        type: integer
                      maxWriteBufferNumber:
                        format: int32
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
                  FeatureLevel is the feature level that the cluster uses. Versions that do not support it
                  cannot run its members. The condition UpgradeFinished says whether a higher one is available.
                format: int32
                type: integer
              groups:
                description: |-
                  Groups says how the load is spread over Raft groups; absent unless spec.keyspaces.maxGroups is 2 or
                  more.
                properties:
                  count:
                    description: Count is how many groups there are; 0 while that
                      is not known.
                    format: int32
                    type: integer
                  lastChange:
                    description: LastChange is the last group that the operator added,
                      or the last keyspace that it moved.
                    type: string
                  lastChangeTime:
                    description: LastChangeTime is when it did so.
                    format: date-time
                    type: string
                  message:
                    description: Message says the same in one sentence.
                    type: string
                  reason:
                    description: Reason says in one word whether the groups share
                      the load, or why the operator waits.
                    type: string
                type: object
              image:
                description: Image is the server image of new pods.
                type: string
              lastBackup:
                description: |-
                  LastBackup is the newest complete backup. It stays here when the MetaStoreBackup
                  is deleted.
                properties:
                  completedAt:
                    description: CompletedAt is when it became complete.
                    format: date-time
                    type: string
                  location:
                    description: Location is where it is stored.
                    type: string
                  name:
                    description: Name of the MetaStoreBackup.
                    type: string
                  revision:
                    description: Revision is the newest revision in it.
                    format: int64
                    type: integer
                  storedBytes:
                    description: StoredBytes is its size as it is stored.
                    format: int64
                    type: integer
                required:
                - completedAt
                - name
                - revision
                type: object
              leader:
                description: Leader is the pod of the leading member.
                type: string
              lostQuorum:
                description: LostQuorum says what is left of the members while no
                  quorum serves; absent otherwise.
                properties:
                  lost:
                    description: Lost is how many of them have lost their data for
                      certain.
                    format: int32
                    type: integer
                  members:
                    description: Members is how many members the cluster had.
                    format: int32
                    type: integer
                  silent:
                    description: Silent is how many others do not answer. They may
                      still have their data.
                    format: int32
                    type: integer
                  survivor:
                    description: Survivor is the member that a recovery would begin
                      anew from; empty if none could begin.
                    type: string
                required:
                - lost
                - members
                - silent
                type: object
              members:
                description: Members has an entry for each member and each pod.
                items:
                  description: MemberStatus is one member as the operator saw it.
                  properties:
                    appliedIndex:
                      description: AppliedIndex is the last Raft entry that the member
                        has applied.
                      format: int64
                      type: integer
                    dbSizeBytes:
                      description: DBSizeBytes is the size of the member's data.
                      format: int64
                      type: integer
                    health:
                      description: |-
                        Health is True if the member answers and its pod is ready, and Unknown if the
                        operator cannot ask the member.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    id:
                      description: ID of the member in the Raft cluster, in hexadecimal.
                      type: string
                    lag:
                      description: |-
                        Lag is how many entries the member is behind the highest index that any member has
                        reported.
                      format: int64
                      type: integer
                    name:
                      description: Name of the member, which is the name of its pod.
                      type: string
                    node:
                      description: Node is the node of that pod.
                      type: string
                    pod:
                      description: Pod is the pod that runs the member now; empty
                        while there is none.
                      type: string
                    ready:
                      description: Ready says whether that pod is ready.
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
                description: Operation is what the operator is doing; absent when
                  nothing is left to do.
                properties:
                  deadline:
                    description: Deadline of a wait. After it the condition Stalled
                      becomes True.
                    format: date-time
                    type: string
                  member:
                    description: Member is the pod that the present step is about.
                    type: string
                  reason:
                    description: Reason says in one sentence why the step is taken,
                      or what the operator waits for.
                    type: string
                  startedAt:
                    description: StartedAt is when the step or the wait began.
                    format: date-time
                    type: string
                  step:
                    description: Step is the present step, in one word.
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
                type: integer
              recovery:
                description: Recovery describes the last recovery from a lost quorum.
                properties:
                  allowedBy:
                    description: 'AllowedBy says what allowed the recovery: Annotation
                      or Spec.'
                    type: string
                  candidates:
                    description: |-
                      Candidates is what was known of each member when the survivor was chosen:
                      the one whose log ends with the highest term, then index, is the best.
                    items:
                      description: RecoveryCandidate is one member of a cluster that
                        has lost its quorum.
                      properties:
                        answers:
                          description: Answers is false if the member could not be
                            asked.
                          type: boolean
                        committedIndex:
                          description: CommittedIndex is the highest entry that the
                            member knew to be committed.
                          format: int64
                          type: integer
                        finding:
                          description: Finding is why the member is lost for certain;
                            empty if it may come back.
                          type: string
                        logIndex:
                          description: LogIndex is the index of that entry.
                          format: int64
                          type: integer
                        logTerm:
                          description: LogTerm is the term of the last entry in the
                            member's log.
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
                    description: StartedAt is when the survivor was chosen.
                    format: date-time
                    type: string
                  survivor:
                    description: Survivor is the member that the cluster was started
                      anew from.
                    type: string
                  word:
                    description: Word identifies this recovery in the survivor's settings
                      and data.
                    type: string
                required:
                - allowedBy
                - startedAt
                - survivor
                - word
                type: object
              replicas:
                description: Replicas is the number of member pods that exist.
                format: int32
                type: integer
              revision:
                description: Revision is the newest revision of the keys that a member
                  has reported.
                format: int64
                type: integer
              selector:
                description: Selector is the label selector of the member pods, which
                  autoscalers need.
                type: string
              tls:
                description: TLS has the modes and certificates in use; absent without
                  TLS.
                properties:
                  administrators:
                    description: |-
                      Administrators says that a client's certificate gives no right to manage keyspaces: that takes the
                      certificate admin.crt in the Secret of the members, or a user with the role root.
                    type: boolean
                  certificates:
                    description: Certificates in use, by name.
                    items:
                      description: CertificateStatus is one certificate in use.
                      properties:
                        name:
                          description: |-
                            Name is client or peer for the members' certificates at these ports, operator for
                            the certificate that the operator shows to members, and client-ca or peer-ca for
                            authorities that the operator made.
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
                    description: Modes are the TLS modes of the newest pod template.
                    properties:
                      client:
                        description: Client is the mode of the port for clients.
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        type: string
                      peer:
                        description: Peer is the mode of the port for the other members.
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
        - messageExpression: '''metadata.name is %s; allowed are at most 50 lower-case
            letters, digits and dashes, a letter first, not ending in -peers: Services
            and pods are named after it''.format([self.metadata.name])'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name)
            <= 50 && !self.metadata.name.endsWith('-peers')
        - messageExpression: '''metadata.name is %s; allowed are names that do not
            end in -keyspaces: the Service for keyspaces of another cluster may have
            that name''.format([self.metadata.name])'
          optionalOldSelf: true
          rule: oldSelf.hasValue() || !self.metadata.name.endsWith('-keyspaces')
        - fieldPath: .spec.version
          messageExpression: '''version is %s, and the members run %s; allowed are
            their minor version, the next and the one before: go through each minor
            version''.format([self.spec.version, self.status.version])'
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
