package v1alpha1_test

// createCase creates a cluster: the minimal valid one, overlaid with lines.
type createCase struct {
	name  string
	lines []string
	// wantErr lists fragments of the expected error message. If it is empty, the object must be accepted.
	wantErr []string
}

// updateCase creates a valid cluster from before, and then applies change.
type updateCase struct {
	name           string
	before, change []string
	wantErr        []string
}

func lines(l ...string) []string { return l }

const volumeA = "podTemplate.spec.volumes: [{name: a, emptyDir: {}}]"

var creations = []createCase{
	{"smallest", nil, nil},
	{"one replica", lines("replicas: 1"), nil},
	{"seven replicas", lines("replicas: 7"), nil},
	{"no replicas named", lines("replicas: -"), lines("spec.replicas", "Required value")},
	{"zero replicas", lines("replicas: 0"), lines("spec.replicas", "replicas is 0; must be 1, 3, 5 or 7")},
	{"negative replicas", lines("replicas: -3"), lines("replicas is -3; must be 1, 3, 5 or 7")},
	{"even replicas", lines("replicas: 4"), lines("replicas is 4; must be 1, 3, 5 or 7")},
	{"too many replicas", lines("replicas: 9"), lines("replicas is 9; must be 1, 3, 5 or 7")},

	{"longest name", lines("metadata.name: a2345678901234567890123456789012345678901234567890"), nil},
	{
		"name too long", lines("metadata.name: a23456789012345678901234567890123456789012345678901"),
		lines("metadata.name is a2345", "at most 50"),
	},
	{"name begins with a digit", lines("metadata.name: 1store"), lines("metadata.name is 1store", "start with a letter")},
	{"name with a dot", lines("metadata.name: my.store"), lines("metadata.name is my.store")},
	{"name of another's service", lines("metadata.name: store-peers"), lines("metadata.name is store-peers", "not end in -peers")},
	{
		"name of the service for another's keyspaces", lines("metadata.name: store-keyspaces"),
		lines("metadata.name is store-keyspaces", "must not end in -keyspaces"),
	},

	{
		"inherited metadata",
		lines("inheritedMetadata: {labels: {example.org/team: a, app.kubernetes.io/version: v1}, annotations: {b: c d}}"),
		nil,
	},
	{"inherited label of the operator", lines("inheritedMetadata: {labels: {a: b, app.kubernetes.io/instance: x}}"),
		lines("inheritedMetadata.labels has app.kubernetes.io/instance", "owns that key")},
	{"inherited annotation of the operator", lines("inheritedMetadata: {annotations: {metastore.io/member-id: x}}"),
		lines("inheritedMetadata.annotations has metastore.io/member-id")},
	{"inherited key with a space", lines("inheritedMetadata: {labels: {cost center: x}}"), lines("labels has cost center; a key must be")},
	{"inherited value with a space", lines("inheritedMetadata: {labels: {team: a b}}"), lines("labels.team", `"a b"`)},
	{"inherited annotation with two slashes", lines("inheritedMetadata: {annotations: {a/b/c: x}}"), lines("annotations has a/b/c; a key")},

	{"Service annotation with a space", lines("service: {annotations: {a b: x}}"), lines("service.annotations has a b; a key")},
	{"Service annotation of the operator", lines("service: {annotations: {metastore.io/a: x}}"), lines("has metastore.io/a", "reserved")},
	{"load balancer", lines("service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8, '2001:db8::/32']}"), nil},
	{"source range that is none", lines("service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.1]}"),
		lines("has 10.0.0.1; must be a CIDR")},
	{"source ranges of a node port", lines("service: {type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}"),
		lines("requires service.type LoadBalancer")},
	{"address among the DNS names", lines("tls.client: {mode: Required, source: {selfSigned: {}}, extraDNSNames: [192.0.2.1]}"),
		lines("has 192.0.2.1", "use extraIPAddresses")},
	{"name among the addresses", lines("tls.client: {mode: Required, source: {selfSigned: {}}, extraIPAddresses: [a.org]}"),
		lines("has a.org; must be an IP address")},
	{"extra names in the user's certificate", lines("tls.client: {mode: Required, source: {secretRef: {name: a}}, extraDNSNames: [a.org]}"),
		lines("add the names to it yourself")},

	{"server flag as a variable", lines("podTemplate.spec.env: [{name: ETCD_FORCE_NEW_CLUSTER, value: 'true'}]"),
		lines("env has ETCD_FORCE_NEW_CLUSTER", "spec.server.config")},
	{"variable with two values", lines("podTemplate.spec.env: [{name: A, value: a, valueFrom: {fieldRef: {fieldPath: a}}}]"),
		lines("variable A has value and valueFrom")},
	{"volume of the operator", lines("podTemplate.spec.volumes: [{name: data, emptyDir: {}}]"), lines("volume name is data")},
	{"volume without a source", lines("podTemplate.spec.volumes: [{name: a}]"), lines("volume a must have exactly one of")},
	{"mount without a volume", lines("podTemplate.spec.volumeMounts: [{name: a, mountPath: /a}]"), lines("volumeMounts has a; must name")},
	{"mount beside the operator's", lines(volumeA, "podTemplate.spec.volumeMounts: [{name: a, mountPath: /etc/metastore/jwt}]"), nil},
	{"mount over the data", lines(volumeA, "podTemplate.spec.volumeMounts: [{name: a, mountPath: /var/lib/metastore/data}]"),
		lines("has mountPath /var/lib/metastore/data")},
	{"mount over the data by a detour", lines(volumeA, "podTemplate.spec.volumeMounts: [{name: a, mountPath: /a/../var/lib/metastore}]"),
		lines("must be an absolute path")},
	{
		"sidecar with the members' keys",
		lines("podTemplate.spec.sidecars: [{name: s, image: i, volumeMounts: [{name: tls, mountPath: /a}]}]"),
		lines("sidecar s has volumeMounts that name none"),
	},
	{"probe without a handler", lines("podTemplate.spec.sidecars: [{name: s, image: i, livenessProbe: {}}]"), lines("exactly one of exec")},
	{"probe of port 0", lines("podTemplate.spec.sidecars: [{name: s, image: i, readinessProbe: {httpGet: {port: 0}}}]"),
		lines("httpGet.port is 0")},
	{
		"sidecar with the server's name",
		lines("podTemplate.spec.sidecars: [{name: metastore, image: i}]"),
		lines("sidecar name is metastore"),
	},

	{"memory engine", lines("engine: Memory"), nil},
	{"unknown engine", lines("engine: Bolt"), lines("spec.engine", `Unsupported value: "Bolt"`, `"Memory", "RocksDB"`)},
	{"rocksdb settings with the memory engine", lines("engine: Memory", "rocksdb: {profile: Auto}"),
		lines("spec.rocksdb", "engine is Memory but rocksdb is set", "only with engine RocksDB")},

	{"version", lines("version: 1.2.3-rc.1"), nil},
	{"version that is none", lines("version: latest"), lines("version is latest", "such as 1.2.3")},
	{"image with registry, port and tag", lines("image: 'registry.example:5000/team/metastore:1.2.3'"), nil},
	{"image without a tag beside a version", lines("image: 'registry.example:5000/metastore'", "version: 1.2.3"), nil},
	{"image with digest", lines("image: metastore@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"), nil},
	{"image with spaces", lines("image: 'a b'"), lines("image is a b; must be an image reference")},
	{
		"image with tag beside a version", lines("image: 'metastore:1'", "version: 1.2.3"),
		lines("image is metastore:1 and version is 1.2.3"),
	},
	{"image with digest beside a version",
		lines("image: metastore@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "version: 1.2.3"),
		lines("and version is 1.2.3", "version cannot be set")},
	{"pull policy", lines("imagePullPolicy: Never"), nil},
	{"unknown pull policy", lines("imagePullPolicy: Sometimes"), lines("spec.imagePullPolicy", `"Sometimes"`)},

	{"no storage", lines("storage: -"), lines("spec.storage", "Required value")},
	{"no size", lines("storage: {}"), lines("spec.storage.size", "Required value")},
	{"size in plain bytes", lines("storage.size: 1073741824"), nil},
	{"tiny volume", lines("storage.size: 10Mi"), lines("spec.storage.size", "storage.size is 10Mi; must be at least 256Mi")},
	{"negative volume", lines("storage.size: -1Gi"), lines("storage.size is -1Gi; must be at least 256Mi")},
	{"size that is none", lines("storage.size: large"), lines("spec.storage.size", `"large"`)},
	{"empty class", lines("storage.storageClassName: ''"), lines("spec.storage.storageClassName")},

	{"resources", lines("resources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 2, memory: 1Gi}}"), nil},
	{"more memory requested than allowed", lines("resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}"),
		lines("resources.requests.memory is 2Gi; must be at most resources.limits.memory, which is 1Gi")},
	{"more cpu requested than allowed", lines("resources: {requests: {cpu: 2}, limits: {cpu: 1500m}}"),
		lines("resources.requests.cpu is 2; must be at most resources.limits.cpu, which is 1500m")},
	{"too little memory", lines("resources: {limits: {memory: 64Mi}}"), lines("resources.limits.memory is 64Mi; must be at least 128Mi")},

	{"custom rocksdb",
		lines("rocksdb: {profile: Custom, blockCacheSize: 64Mi, writeBufferSize: 16Mi, maxWriteBufferNumber: 4, maxBackgroundJobs: 2, " +
			"bloomBitsPerKey: 0, compression: ZSTD, maxOpenFiles: -1, level0FileNumCompactionTrigger: 2, level0SlowdownWritesTrigger: 3, " +
			"level0StopWritesTrigger: 4, bytesPerSync: 0}"), nil},
	{"unknown profile", lines("rocksdb: {profile: Fast}"), lines("spec.rocksdb.profile", `"Fast"`, `"Auto", "Custom"`)},
	{"unknown compression", lines("rocksdb: {profile: Custom, compression: Gzip}"), lines("spec.rocksdb.compression", `"Gzip"`)},
	{"block cache too small", custom("blockCacheSize: 1Ki"), lines("rocksdb.blockCacheSize is 1Ki; must be at least 1Mi")},
	{"write buffer too small", custom("writeBufferSize: 1Ki"), lines("rocksdb.writeBufferSize is 1Ki; must be between 1Mi and 4Gi")},
	{"write buffer too large", custom("writeBufferSize: 5Gi"), lines("rocksdb.writeBufferSize is 5Gi; must be between 1Mi and 4Gi")},
	{"one write buffer", custom("maxWriteBufferNumber: 1"), lines("rocksdb.maxWriteBufferNumber is 1; must be between 2 and 16")},
	{"no background job", custom("maxBackgroundJobs: 0"), lines("rocksdb.maxBackgroundJobs is 0; must be between 2 and 64")},
	{"negative bloom bits", custom("bloomBitsPerKey: -1"), lines("rocksdb.bloomBitsPerKey is -1; must be between 0 and 32")},
	{"no open files", custom("maxOpenFiles: 0"), lines("rocksdb.maxOpenFiles is 0; must be -1 or between 64 and 1000000")},
	{
		"no compaction trigger", custom("level0FileNumCompactionTrigger: 0"),
		lines("rocksdb.level0FileNumCompactionTrigger is 0; must be between 1 and 1000"),
	},
	{
		"slowdown trigger out of range", custom("level0SlowdownWritesTrigger: 1"),
		lines("rocksdb.level0SlowdownWritesTrigger is 1; must be between 2 and 1000"),
	},
	{
		"stop trigger out of range", custom("level0StopWritesTrigger: 2"),
		lines("rocksdb.level0StopWritesTrigger is 2; must be between 3 and 1000"),
	},
	{"slowdown below compaction", custom("level0FileNumCompactionTrigger: 10, level0SlowdownWritesTrigger: 10"),
		lines("rocksdb.level0SlowdownWritesTrigger is 10; must be greater than level0FileNumCompactionTrigger, which is 10")},
	{"slowdown below the compaction that holds", custom("level0SlowdownWritesTrigger: 4"),
		lines("rocksdb.level0SlowdownWritesTrigger is 4; must be greater than level0FileNumCompactionTrigger, which is 4")},
	{"stop below slowdown", custom("level0SlowdownWritesTrigger: 30, level0StopWritesTrigger: 30"),
		lines("rocksdb.level0StopWritesTrigger is 30; must be greater than level0SlowdownWritesTrigger, which is 30")},
	{"stop that holds below slowdown", custom("level0SlowdownWritesTrigger: 40"),
		lines("rocksdb.level0StopWritesTrigger is 36; must be greater than level0SlowdownWritesTrigger, which is 40")},
	{"too many bytes per sync", custom("bytesPerSync: 2Gi"), lines("rocksdb.bytesPerSync is 2Gi; must be between 0 and 1Gi")},

	{
		"server",
		lines("server: {quotaBackendBytes: 512Mi, snapshotCount: 10000, heartbeatIntervalMillis: 200, electionTimeoutMillis: 1000}"), nil,
	},
	{"quota above the volume", lines("server: {quotaBackendBytes: 2Gi}"),
		lines("server.quotaBackendBytes is 2Gi; must be at most storage.size, which is 1Gi")},
	{"tiny quota", lines("server: {quotaBackendBytes: 1Mi}"), lines("server.quotaBackendBytes is 1Mi; must be at least 16Mi")},
	{"no snapshots", lines("server: {snapshotCount: 0}"), lines("server.snapshotCount is 0; must be at least 100")},
	{
		"heartbeat too short", lines("server: {heartbeatIntervalMillis: 1}"),
		lines("server.heartbeatIntervalMillis is 1; must be between 10 and 10000"),
	},
	{
		"election too long", lines("server: {electionTimeoutMillis: 60000}"),
		lines("server.electionTimeoutMillis is 60000; must be between 50 and 50000"),
	},
	{"election too near to the heartbeat", lines("server: {heartbeatIntervalMillis: 300, electionTimeoutMillis: 1499}"),
		lines("server.electionTimeoutMillis is 1499; must be at least 5 x heartbeatIntervalMillis, which is 300")},
	{"heartbeat too near to the election that holds", lines("server: {heartbeatIntervalMillis: 201}"),
		lines("server.electionTimeoutMillis is 1000; must be at least 5 x heartbeatIntervalMillis, which is 201")},
	{"election too near to the heartbeat that holds", lines("server: {electionTimeoutMillis: 499}"),
		lines("server.electionTimeoutMillis is 499", "which is 100")},

	{"compaction by time", lines("server: {autoCompaction: {mode: Periodic, retention: 1h30m}}"), nil},
	{"compaction by revision", lines("server: {autoCompaction: {mode: Revision, retention: '10000'}}"), nil},
	{"unknown mode", lines("server: {autoCompaction: {mode: Never, retention: '1'}}"), lines("autoCompaction.mode", `"Never"`)},
	{"no mode", lines("server: {autoCompaction: {retention: '1'}}"), lines("autoCompaction.mode", "Required value")},
	{"time without a unit", lines("server: {autoCompaction: {mode: Periodic, retention: '5'}}"),
		lines("autoCompaction.retention is 5; with mode Periodic it must be a duration such as 1h or 30m")},
	{"revisions with a unit", lines("server: {autoCompaction: {mode: Revision, retention: 1h}}"),
		lines("autoCompaction.retention is 1h; with mode Revision it must be a number of revisions")},

	{"a volume that grows", lines("storage: {size: 1Gi, autoGrow: {maxSize: 10Gi}}"), nil},
	{"a volume that grows to less", lines("storage: {size: 1Gi, autoGrow: {maxSize: 512Mi}}"),
		lines("storage.autoGrow.maxSize is 512Mi; must be at least storage.size, which is 1Gi")},

	{"repair", lines("repair: {mode: Manual, gracePeriod: 1m30s, lostNode: Replace, quorumLoss: Recover}"), nil},
	{
		"no grace at all", lines("repair: {gracePeriod: 0s}"),
		lines("repair.gracePeriod is 0s; must be a duration such as 30s or 5m, between 1s and 24h"),
	},
	{"grace without a unit", lines("repair: {gracePeriod: '30'}"), lines("repair.gracePeriod is 30; must be a duration")},
	{"unknown repair", lines("repair: {mode: Never}"), lines("repair.mode", `"Never"`)},
	{"unknown policy of nodes", lines("repair: {lostNode: Forget}"), lines("repair.lostNode", `"Forget"`)},
	{"unknown policy of the quorum", lines("repair: {quorumLoss: Force}"), lines("repair.quorumLoss", `"Force"`)},
	{"update", lines("update: {strategy: OnDelete, minReadySeconds: 30}"), nil},
	{"unknown strategy", lines("update: {strategy: Recreate}"), lines("update.strategy", `"Recreate"`)},
	{"ready too long", lines("update: {minReadySeconds: 7200}"), lines("update.minReadySeconds is 7200; must be between 0 and 3600")},
	{"paused, hibernated and gone", lines("paused: true", "hibernated: true", "deletionPolicy: Delete"), nil},
	{"a backup before its end, and before updates",
		lines("deletionPolicy: BackupThenDelete", "deletionBackup: {destination: {pvc: {claimName: a}}}",
			"update: {preUpdateBackup: {destination: {pvc: {claimName: a}}, verify: RestoreTest}}"), nil},
	{"a backup before its end to nowhere", lines("deletionPolicy: BackupThenDelete"),
		lines("spec.deletionPolicy",
			"deletionPolicy is BackupThenDelete but deletionBackup is not set; set it to configure the final backup")},
	{"unknown deletion policy", lines("deletionPolicy: Burn"), lines("deletionPolicy", `"Burn"`)},

	{"pod template", lines("podTemplate: {metadata: {labels: {team: a}, annotations: {b: c}}, spec: {nodeSelector: {disk: ssd}, " +
		"tolerations: [{key: a, operator: Exists}], topologySpreadConstraints: [], priorityClassName: high, serviceAccountName: s, " +
		"imagePullSecrets: [{name: p}], terminationGracePeriodSeconds: 5, affinity: {podAntiAffinity: {}}, " +
		"securityContext: {runAsUser: 1, runAsGroup: 1, fsGroup: 1, fsGroupChangePolicy: Always, seLinuxOptions: {level: s0}}}}"), nil},
	{
		"probes",
		lines(
			"podTemplate: {probes: {startup: {failureThreshold: 7200}, liveness: {periodSeconds: 30, timeoutSeconds: " +
				"10}, readiness: {}}}"), nil,
	},
	{
		"a probe in no time", lines("podTemplate: {probes: {readiness: {periodSeconds: 0}}}"),
		lines("periodSeconds is 0; must be between 1 and 300"),
	},
	{
		"a probe that forgives too much", lines("podTemplate: {probes: {startup: {failureThreshold: 86401}}}"),
		lines("failureThreshold is 86401; must be between 1 and 86400"),
	},
	{
		"a probe that never ends", lines("podTemplate: {probes: {liveness: {timeoutSeconds: 0}}}"),
		lines("timeoutSeconds is 0; must be between 1 and 300"),
	},
	{"operator's label", lines("podTemplate: {metadata: {labels: {app.kubernetes.io/name: x, team: a}}}"),
		lines(`podTemplate.metadata.labels has ["app.kubernetes.io/name"]; the prefixes`)},
	{"operator's annotation", lines("podTemplate: {metadata: {annotations: {metastore.io/config-hash: x}}}"),
		lines(`podTemplate.metadata.annotations has ["metastore.io/config-hash"];`)},
	{
		"TLS by the operator's authority",
		lines("tls: {client: {mode: Required, source: {selfSigned: {}}}, peer: {mode: Permissive, source: {selfSigned: {}}}}"), nil,
	},
	{
		"TLS by cert-manager",
		lines(
			"tls: {client: {mode: Required, clientCertificates: Required, source: {certManager: {issuerRef: {name: a, " +
				"kind: ClusterIssuer}}}}}"), nil,
	},
	{
		"TLS by nobody's cert-manager", lines("tls: {peer: {mode: Required, source: {certManager: {issuerRef: {name: ''}}}}}"),
		lines("spec.tls.peer.source.certManager.issuerRef.name"),
	},
	{
		"TLS by Secrets",
		lines(
			"tls: {client: {mode: Required, clientCertificates: Required, source: {secretRef: {name: a}}, " +
				"operatorSecretRef: {name: b}}}"), nil,
	},
	{"TLS without a source, which is off", lines("tls: {client: {mode: Disabled}, peer: {mode: Disabled}}"), nil},
	{
		"client TLS from nowhere", lines("tls: {client: {mode: Required}}"),
		lines("spec.tls.client",
			"tls.client.mode is Required but tls.client.source is not set; set one of selfSigned, secretRef and certManager"),
	},
	{
		"peer TLS from nowhere", lines("tls: {peer: {mode: Permissive}}"),
		lines("tls.peer.mode is Permissive but tls.peer.source is not set"),
	},
	{
		"two sources", lines("tls: {peer: {mode: Required, source: {selfSigned: {}, secretRef: {name: a}}}}"),
		lines("source must have exactly one of selfSigned, secretRef and certManager"),
	},
	{"keyspaces", lines("keyspaces: {}"), nil},
	{
		"keyspaces for others",
		lines(
			"keyspaces: {allowedNamespaces: {from: Selector, selector: {matchLabels: {tenant: 'yes'}}}, domains: " +
				"[stores.example.org, a.b]}"), nil,
	},
	{
		"keyspaces for namespaces without a selector", lines("keyspaces: {allowedNamespaces: {from: Selector}}"),
		lines("allowedNamespaces.from is Selector and selector is not set"),
	},
	{
		"keyspaces for all, with a selector", lines("keyspaces: {allowedNamespaces: {from: All, selector: {}}}"),
		lines("allowedNamespaces.from is All and selector is set"),
	},
	{
		"keyspaces in no domain", lines("keyspaces: {domains: ['https://stores.example.org']}"),
		lines("keyspaces.domains has https://stores.example.org; must be lower-case DNS names"),
	},
	{
		"keyspaces in an IP address", lines("keyspaces: {domains: [10.0.0.1]}"),
		lines("keyspaces.domains has 10.0.0.1; must be lower-case DNS names"),
	},
	{"keyspaces with limits", lines("keyspaces: {limits: {quota: 1Gi, requestsPerSecond: 500, watchers: 100}}"), nil},
	{"keyspaces in many groups", lines("keyspaces: {maxGroups: 64}"), nil},
	{"keyspaces in too many groups", lines("keyspaces: {maxGroups: 65}"), lines("keyspaces.maxGroups is 65; must be between 1 and 64")},
	{"keyspaces without room", lines("keyspaces: {limits: {quota: 1Ki}}"), lines("limits.quota is 1Ki; must be at least 1Mi")},
	{
		"keyspaces for nobody", lines("keyspaces: {limits: {requestsPerSecond: 0}}"),
		lines("limits.requestsPerSecond is 0; must be between 1 and 1000000"),
	},
	{
		"keyspaces without watchers", lines("keyspaces: {limits: {watchers: 0}}"),
		lines("limits.watchers is 0; must be between 1 and 10000000"),
	},
	{"keyspaces in domains with digits", lines("keyspaces: {domains: [1.2.3.4a.a4, 0.a]}"), nil},
	{"a network policy", lines("networkPolicy: {}"), nil},
	{
		"a network policy for some clients",
		lines(
			"networkPolicy: {clientsFrom: [{podSelector: {matchLabels: {app: web}}, namespaceSelector: {}}, {ipBlock: " +
				"{cidr: 10.0.0.0/8}}]}"), nil,
	},
	{
		"a network policy for no client", lines("networkPolicy: {clientsFrom: []}"),
		lines("spec.networkPolicy.clientsFrom", "should have at least 1 items"),
	},
	{"users", lines("auth: {rootCredentialsSecretRef: {name: a}}"), nil},
	{"users without a password", lines("auth: {}"), lines("spec.auth.rootCredentialsSecretRef", "Required value")},
	{
		"an empty source", lines("tls: {peer: {mode: Required, source: {}}}"),
		lines("source must have exactly one of selfSigned, secretRef and certManager"),
	},
	{"an unknown mode", lines("tls: {peer: {mode: Maybe, source: {selfSigned: {}}}}"), lines("tls.peer.mode", "Maybe")},
	{"the operator's certificate beside its own authority",
		lines("tls: {client: {mode: Required, source: {selfSigned: {}}, operatorSecretRef: {name: b}}}"),
		lines("tls.client.operatorSecretRef is set but tls.client.source.secretRef is not")},
	{"client certificates without one for the operator",
		lines("tls: {client: {mode: Required, clientCertificates: Required, source: {secretRef: {name: a}}}}"),
		lines("tls.client.clientCertificates is Required with source.secretRef but tls.client.operatorSecretRef is not set")},
	{"replica", lines("replicaOf: {endpoints: ['https://etcd-0.example.org:2379', 'http://[::1]:2379'], promote: Graceful}"), nil},
	{"replica of no source", lines("replicaOf: {endpoints: []}"), lines("spec.replicaOf.endpoints", "at least 1 items")},
	{
		"replica of a host name", lines("replicaOf: {endpoints: ['etcd:2379']}"),
		lines("replicaOf.endpoints has etcd:2379; must be URLs such as"),
	},
	{
		"replica with an unknown promotion", lines("replicaOf: {endpoints: ['http://etcd:2379'], promote: Now}"),
		lines("spec.replicaOf.promote", `"Graceful", "Force", "Detach"`),
	},
	{"replica without the root password", lines("replicaOf: {endpoints: ['http://etcd:2379'], credentialsSecretRef: {name: old}}"),
		lines("replicaOf.credentialsSecretRef is old but auth is not set")},
	{
		"root user", lines("podTemplate: {spec: {securityContext: {runAsUser: 0}}}"),
		lines("securityContext.runAsUser is 0", "do not run as root"),
	},
	{"root group", lines("podTemplate: {spec: {securityContext: {runAsGroup: 0}}}"), lines("securityContext.runAsGroup is 0")},
	{"root's volume", lines("podTemplate: {spec: {securityContext: {fsGroup: 0}}}"), lines("securityContext.fsGroup is 0")},
	{
		"no grace", lines("podTemplate: {spec: {terminationGracePeriodSeconds: 0}}"),
		lines("terminationGracePeriodSeconds is 0; must be between 5 and 3600"),
	},
}

// custom returns an overlay with the given RocksDB settings under profile Custom.
func custom(settings string) []string { return lines("rocksdb: {profile: Custom, " + settings + "}") }

func init() {
	// Each setting is tested on its own, to check that the profile rule covers all of them.
	for _, setting := range lines("blockCacheSize: 64Mi", "writeBufferSize: 16Mi", "maxWriteBufferNumber: 4", "maxBackgroundJobs: 2",
		"bloomBitsPerKey: 10", "compression: LZ4", "maxOpenFiles: 100", "level0FileNumCompactionTrigger: 5",
		"level0SlowdownWritesTrigger: 21", "level0StopWritesTrigger: 37", "bytesPerSync: 1Mi") {
		refusal := lines("rocksdb.profile is Auto but individual settings are set; they are allowed only with profile Custom")
		creations = append(creations,
			createCase{"profile Auto with " + setting, lines("rocksdb: {profile: Auto, " + setting + "}"), refusal},
			createCase{"no profile with " + setting, lines("rocksdb: {" + setting + "}"), refusal})
	}
}

var updates = []updateCase{
	{"grow the cluster", nil, lines("replicas: 5"), nil},
	{"shrink the cluster", nil, lines("replicas: 1"), nil},
	{"even number", nil, lines("replicas: 2"), lines("replicas is 2; must be 1, 3, 5 or 7")},
	{"another engine", nil, lines("engine: Memory"), lines("spec.engine", "engine is RocksDB and cannot be changed to Memory")},
	{"engine named that was implied", nil, lines("engine: RocksDB"), nil},
	{"engine no longer named", lines("engine: Memory"), lines("engine: -"), lines("engine is Memory and cannot be changed to RocksDB")},
	{"grow the volume", nil, lines("storage.size: 2Gi"), nil},
	{"the same volume, written otherwise", nil, lines("storage.size: 1024Mi"), nil},
	{"lower the size", nil, lines("storage.size: 1023Mi"), nil},
	{"shrink the volume", nil, lines("storage.size: 1023Mi", "storage.allowShrink: true"), nil},
	{
		"shrink a volume that grows", lines("storage.autoGrow: {maxSize: 2Gi}"), lines("storage.allowShrink: true"),
		lines("spec.storage.allowShrink", "remove autoGrow"),
	},
	{"set a class", nil, lines("storage.storageClassName: fast"), nil},
	{"change the class", lines("storage.storageClassName: slow"), lines("storage.storageClassName: fast"), nil},
	{"drop the class", lines("storage.storageClassName: slow"), lines("storage.storageClassName: -"),
		lines("storage.storageClassName is slow and cannot be unset; specify the class to migrate to")},
	{"grow beyond the limit of growth", lines("storage: {size: 1Gi, autoGrow: {maxSize: 2Gi}}"), lines("storage.size: 3Gi"),
		lines("storage.autoGrow.maxSize is 2Gi; must be at least storage.size, which is 3Gi")},
	{"another version", lines("version: 1.0.0"), lines("version: 1.1.0"), nil},
	{"turn to custom", lines("rocksdb: {profile: Auto}"), lines("rocksdb: {profile: Custom, maxBackgroundJobs: 4}"), nil},
}
