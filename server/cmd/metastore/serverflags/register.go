package serverflags

import (
	"math"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
)

// Register defines all of a member's flags in fs.
func (f *Flags) Register(fs *pflag.FlagSet) {
	f.cfg = config.Default()
	fs.StringVar(&f.configFile, "config-file", "", "Path to the server configuration file. If set, etcd's flags and environment "+
		"variables are ignored. Durations in the file may also be integers in nanoseconds.")
	cliflag.Group(fs, "Member flags", f.registerMemberFlags)
	cliflag.Group(fs, "Cluster flags", f.registerClusterFlags)
	cliflag.Group(fs, "Quota, compaction and request flags", f.registerLimitFlags)
	cliflag.Group(fs, "MetaStore's own flags", markedAsOwn(f.registerMetaStoreFlags))
	cliflag.Group(fs, "TLS flags", f.registerTLSFlags)
	cliflag.Group(fs, "Authentication flags", f.registerAuthFlags)
	cliflag.Group(fs, "Logging flags", f.registerLogFlags)
	cliflag.Group(fs, "Raft flags", f.registerRaftFlags)
	cliflag.Group(fs, "Maintenance flags", f.registerDataCheckFlags)
	cliflag.Group(fs, "Discovery flags", f.registerDiscoveryFlags)
	cliflag.Group(fs, "MetaStore's own RocksDB flags", markedAsOwn(f.registerRocksDBFlags))
	cliflag.Group(fs, cliflag.NoEffect, registerIgnoredFlags)
	acceptScientificNotation(fs)
	cliflag.AcceptSizeUnits(fs)
}

// markedAsOwn wraps a function that defines a group of flags that etcd does not have.
func markedAsOwn(register func(*pflag.FlagSet)) func(*pflag.FlagSet) {
	return func(group *pflag.FlagSet) {
		register(group)
		group.VisitAll(func(fl *pflag.Flag) { annotate(fl, metaStoreAnnotation) })
	}
}

func (f *Flags) registerMetaStoreFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	RegisterStorageEngineFlag(fs, &c.StorageEngine)
	fs.BoolVar(&c.QuotaProtection, "quota-protection", false, "Near a quota, refuse new keys and growth only under the largest "+
		"prefixes, compact history early, and disarm NOSPACE when space is free.")
	fs.BoolVar(&c.RedirectClients, "redirect-clients", c.RedirectClients, "While this member is cut off from the leader, "+
		"catches up or has a disk that hangs, make etcd's Go client retry on its other endpoints instead of waiting.")
	fs.BoolVar(&c.SlowLeaderTransfer, "slow-leader-transfer", c.SlowLeaderTransfer, "Transfer leadership if this member "+
		"responds much more slowly than the others, because it lacks CPU time or is far away.")
	fs.StringVar(&c.KeyspaceDomain, "keyspace-domain", "", "Comma-separated list of DNS domains for keyspace routing: "+
		"NAME.DOMAIN routes to the keyspace NAME.")
	fs.StringVar(&c.DefaultKeyspaceHosts, "default-keyspace-hosts", "", "Comma-separated list of the hosts (names, "+
		"*.DOMAIN or IP addresses) under which clients use the default keyspace, besides localhost and the "+
		"advertised DNS names. With --keyspace-domain, clients that send any other host are logged.")
	fs.BoolVar(&c.RejectUnknownHosts, "reject-unknown-hosts", false, "Reject key, watch and lease requests whose host "+
		"is neither in --keyspace-domain nor in --default-keyspace-hosts, instead of serving the default keyspace.")
	fs.StringVar(&c.AdminCAFile, "admin-trusted-ca-file", "", "Path to the CA bundle for administrators. If set, only clients "+
		"with a certificate from this CA and the root user can manage keyspaces, Raft groups and upgrades.")
	fs.StringVar(&c.Audit.Path, "audit-log", "", "Where to write the audit log, as JSON lines: a file, stdout or "+
		"stderr (empty disables it).")
	fs.StringVar(&c.Audit.Level, "audit-level", "admin", "Requests that the audit log records: admin (administration "+
		"and logins), writes (also writes) or all (also reads).")
	fs.StringVar(&c.Audit.Exempt, "audit-exempt", "", "Comma-separated list of users or certificate common names "+
		"whose successful reads and writes are not audited: NAME, or KEYSPACE/NAME for a tenant's.")
	fs.IntVar(&c.MinRaftGroups, "raft-groups", c.MinRaftGroups, "Minimum number of Raft groups. Missing groups are added once all "+
		"members run this version; after that, members cannot be downgraded.")
	fs.StringVar(&c.ForceNewClusterToken, "force-new-cluster-once", "", "Like --force-new-cluster, but applied only once per "+
		"token: later starts with the same token have no effect.")
	fs.BoolVar(&c.ConvertEtcdData, "convert-etcd-data", f.StandsInForEtcd, "Convert an etcd data directory at startup, if it was "+
		"just restored or is that of a stopped single-member cluster. On by default when started as etcd.")
}

func (f *Flags) registerMemberFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	fs.StringVar(&c.Name, "name", c.Name, "Human-readable name for this member.")
	fs.StringVar(&c.DataDir, "data-dir", "",
		"Path to the data directory (default ${name}.metastore, or ${name}.etcd when started as etcd).")
	f.urlListVar(fs, &c.ListenClientURLs, "listen-client-urls", "http://localhost:2379", "List of URLs to listen on for client traffic.")
	f.urlListVar(fs, &c.ListenClientHTTPURLs, "listen-client-http-urls", "", "List of URLs to listen on for HTTP client traffic. If set, "+
		"--listen-client-urls serves only gRPC.")
	f.urlListVar(fs, &c.AdvertiseClientURLs, "advertise-client-urls", "http://localhost:2379",
		"List of this member's client URLs to advertise to clients.")
	f.urlListVar(fs, &c.ListenPeerURLs, "listen-peer-urls", "http://localhost:2380", "List of URLs to listen on for peer traffic.")
	f.urlListVar(fs, &c.AdvertisePeerURLs, "initial-advertise-peer-urls", "http://localhost:2380",
		"List of this member's peer URLs to advertise to "+
			"the rest of the cluster.")
	f.urlListVar(fs, &c.ListenMetricsURLs, "listen-metrics-urls", "",
		"List of additional URLs that serve /metrics, /health, /livez and /readyz.")
	fs.BoolVar(&c.SocketOptions.ReusePort, "socket-reuse-port", false, "Set SO_REUSEPORT on listeners.")
	fs.BoolVar(&c.SocketOptions.ReuseAddress, "socket-reuse-address", false, "Set SO_REUSEADDR on listeners.")
	fs.BoolVar(&c.EnableGRPCGateway, "enable-grpc-gateway", c.EnableGRPCGateway,
		"Enable the gRPC gateway, which serves JSON over HTTP under /v3/.")
	fs.BoolVar(&c.EnablePprof, "enable-pprof", false, "Serve runtime profiles under /debug/pprof/ on the client URLs.")
	fs.StringVar(&c.MetricsLevel, "metrics", c.MetricsLevel,
		"Level of detail of the metrics: basic, or extensive to include gRPC histograms.")
	f.featureGatesVar(fs, "feature-gates", "Comma-separated list of etcd feature gates, as NAME=true|false pairs. "+
		"CompactHashCheck, InitialCorruptCheck, LeaseCheckpoint, "+
		"SetMemberLocalAddr and StopGRPCServiceOnDefrag are off by default; the other gates have no effect.")
	parsedListVar(f, fs, &c.CORSOrigins, parseCORSOrigins, "cors", "*",
		"Comma-separated list of origins allowed for CORS (* or empty allows all).")
	f.nameListVar(fs, &c.HostWhitelist, "host-whitelist", "*", "Comma-separated list of host names accepted in HTTP requests without "+
		"TLS (* or empty allows all).")
}

func (f *Flags) registerClusterFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	listVar(fs, &c.InitialCluster, "initial-cluster", "",
		"Initial cluster members for bootstrapping, as name=URL pairs (default: only this member).")
	fs.StringVar(&c.InitialClusterState, "initial-cluster-state", c.InitialClusterState,
		"Initial cluster state: new, or existing to join a running cluster.")
	fs.StringVar(&c.InitialClusterToken, "initial-cluster-token", c.InitialClusterToken, "Initial cluster token for bootstrapping. Use a "+
		"unique token for each cluster.")
	fs.BoolVar(&c.ForceNewCluster, "force-new-cluster", false,
		"Force a new one-member cluster from this member's data. All other members are removed.")
	fs.BoolVar(&c.StrictReconfigCheck, "strict-reconfig-check", c.StrictReconfigCheck,
		"Reject membership changes that would cause quorum loss.")
	fs.IntVar(&c.MaxLearners, "max-learners", c.MaxLearners, "Maximum number of learners in the cluster.")
}

func (f *Flags) registerDiscoveryFlags(fs *pflag.FlagSet) {
	d := &f.cfg.Discovery
	s := &d.ClientConfig
	fs.StringVar(&d.SRVDomain, "discovery-srv", "", "DNS domain whose SRV records list the initial cluster members.")
	fs.StringVar(&d.SRVServiceSuffix, "discovery-srv-name", "", "Suffix of the service name in DNS SRV discovery.")
	fs.StringVar(&d.Token, "discovery-token", "", "Token under which the initial members register with the discovery cluster.")
	parsedListVar(f, fs, &s.Endpoints, parseEndpoints, "discovery-endpoints", "", "Client URLs of the discovery cluster.")
	fs.DurationVar(&s.DialTimeout, "discovery-dial-timeout", s.DialTimeout, "Dial timeout for the discovery cluster.")
	fs.DurationVar(&s.RequestTimeout, "discovery-request-timeout", s.RequestTimeout, "Request timeout for the discovery cluster.")
	fs.DurationVar(&s.KeepAliveTime, "discovery-keepalive-time", s.KeepAliveTime,
		"Keepalive interval for connections to the discovery cluster.")
	fs.DurationVar(&s.KeepAliveTimeout, "discovery-keepalive-timeout", s.KeepAliveTimeout,
		"Keepalive timeout for connections to the discovery cluster.")
	fs.BoolVar(&s.Secure.InsecureTransport, "discovery-insecure-transport", s.Secure.InsecureTransport,
		"Connect to the discovery cluster without TLS.")
	fs.BoolVar(&s.Secure.InsecureSkipVerify, "discovery-insecure-skip-tls-verify", false,
		"Skip verification of the discovery cluster's certificate.")
	fs.StringVar(&s.Secure.Cert, "discovery-cert", "", "Path to the client certificate for the discovery cluster.")
	fs.StringVar(&s.Secure.Key, "discovery-key", "", "Path to the private key for --discovery-cert.")
	fs.StringVar(&s.Secure.Cacert, "discovery-cacert", "", "Path to the CA bundle that verifies the discovery cluster's certificate.")
	fs.StringVar(&s.Auth.Username, "discovery-user", "", "User name for the discovery cluster, as USER or USER:PASSWORD.")
	fs.StringVar(&s.Auth.Password, "discovery-password", "", "Password for --discovery-user.")
}

func (f *Flags) registerRaftFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	fs.UintVar(&c.HeartbeatIntervalMillis, "heartbeat-interval", c.HeartbeatIntervalMillis,
		"Interval between the leader's heartbeats, in milliseconds.")
	fs.UintVar(&c.ElectionTimeoutMillis, "election-timeout", c.ElectionTimeoutMillis,
		"Time without a heartbeat after which a member starts an "+
			"election, in milliseconds.")
	fs.BoolVar(&c.PreVote, "pre-vote", c.PreVote, "Enable Raft pre-vote: a member starts an election only if a quorum would vote for it.")
	fs.BoolVar(&c.InitialElectionTickAdvance, "initial-election-tick-advance", c.InitialElectionTickAdvance,
		"Fast-forward the election timer at startup, so "+
			"that the first election happens sooner.")
	fs.Uint64Var(&c.SnapshotCount, "snapshot-count", c.SnapshotCount, "Number of log entries after which the storage engine is "+
		"flushed and the Raft log is truncated.")
	fs.Uint64Var(&c.SnapshotCatchUpEntries, "snapshot-catchup-entries", c.SnapshotCatchUpEntries,
		"Number of log entries retained for slow followers to catch up, within at most 64 MiB.")
}

func (f *Flags) registerLimitFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	fs.Int64Var(&c.QuotaBackendBytes, "quota-backend-bytes", 0, "Storage quota, such as 8Gi. Exceeding it raises the NOSPACE alarm, "+
		"which blocks writes (0 means 2 GiB; negative disables the quota).")
	fs.UintVar(&c.MaxTxnOps, "max-txn-ops", c.MaxTxnOps, "Maximum number of operations in a transaction.")
	fs.UintVar(&c.MaxRequestBytes, "max-request-bytes", c.MaxRequestBytes, "Maximum client request size, in bytes.")
	fs.Uint32Var(&c.MaxConcurrentStreams, "max-concurrent-streams", math.MaxUint32,
		"Maximum number of concurrent streams per client connection.")
	fs.Var(NewEnumValue(&c.AutoCompactionMode, "periodic", "revision"), "auto-compaction-mode",
		"How to interpret --auto-compaction-retention: periodic (a duration) or revision (a number of revisions).")
	fs.StringVar(&c.AutoCompactionRetention, "auto-compaction-retention", c.AutoCompactionRetention,
		"History retained by auto-compaction: hours or a "+
			"duration such as 30m in periodic mode, or a number of revisions in revision mode (0 disables auto-compaction).")
	fs.DurationVar(&c.WatchProgressInterval, "watch-progress-notify-interval", c.WatchProgressInterval,
		"Interval between progress notifications to idle watchers.")
	fs.DurationVar(&c.KeepAliveMinTime, "grpc-keepalive-min-time", c.KeepAliveMinTime,
		"Minimum interval that a client must wait between keepalive pings.")
	fs.DurationVar(&c.KeepAliveInterval, "grpc-keepalive-interval", c.KeepAliveInterval,
		"Interval between the server's keepalive pings (0 "+
			"uses gRPC's default).")
	fs.DurationVar(&c.KeepAliveTimeout, "grpc-keepalive-timeout", c.KeepAliveTimeout, "Time to wait for a response to a keepalive ping "+
		"(0 uses gRPC's default).")
	fs.DurationVar(&c.SlowApplyThreshold, "warning-apply-duration", c.SlowApplyThreshold,
		"Log a warning when applying entries takes longer than this.")
	fs.DurationVar(&c.SlowRequestThreshold, "warning-unary-request-duration", c.SlowRequestThreshold,
		"Log a warning when a unary request takes longer than this.")
}

func (f *Flags) registerDataCheckFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	fs.DurationVar(&c.CorruptCheckInterval, "corrupt-check-time", 0,
		"Interval between corruption checks, which compare the members' data (0 disables them).")
	fs.DurationVar(&c.CompactHashCheckInterval, "compact-hash-check-time", c.CompactHashCheckInterval,
		"Interval between comparisons of the members' "+
			"compaction hashes. Requires the CompactHashCheck feature gate.")
	fs.UintVar(&c.StartupDefragThresholdMB, "bootstrap-defrag-threshold-megabytes", 0, "Defragment at startup if that frees at least this "+
		"many megabytes (0 disables it).")
}

func (f *Flags) registerTLSFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	client, peer := &c.ClientTLS, &c.PeerTLS
	fs.StringVar(&client.CertFile, "cert-file", "", "Path to the TLS certificate for the client URLs.")
	fs.StringVar(&client.KeyFile, "key-file", "", "Path to the private key for --cert-file.")
	fs.StringVar(&client.ClientCertFile, "client-cert-file", "",
		"Path to the certificate that this member presents when it connects to client URLs.")
	fs.StringVar(&client.ClientKeyFile, "client-key-file", "", "Path to the private key for --client-cert-file.")
	fs.BoolVar(&client.ClientCertAuth, "client-cert-auth", false, "Require clients to present a valid certificate.")
	fs.StringVar(&client.CRLFile, "client-crl-file", "", "Path to the certificate revocation list for client certificates.")
	f.nameListVar(fs, &client.AllowedHostnames, "client-cert-allowed-hostname", "",
		"Accept only client certificates that contain one of these host names.")
	fs.StringVar(&client.TrustedCAFile, "trusted-ca-file", "", "Path to the CA bundle that verifies client certificates.")
	fs.BoolVar(&c.ClientAutoTLS, "auto-tls", false, "Use TLS for the client URLs, with a self-signed certificate generated at startup.")
	fs.StringVar(&peer.CertFile, "peer-cert-file", "", "Path to the TLS certificate for the peer URLs.")
	fs.StringVar(&peer.KeyFile, "peer-key-file", "", "Path to the private key for --peer-cert-file.")
	fs.StringVar(&peer.ClientCertFile, "peer-client-cert-file", "", "Path to the certificate that this member presents when it "+
		"connects to peers (default: --peer-cert-file).")
	fs.StringVar(&peer.ClientKeyFile, "peer-client-key-file", "", "Path to the private key for --peer-client-cert-file.")
	fs.BoolVar(&peer.ClientCertAuth, "peer-client-cert-auth", false, "Require peers to present a valid certificate.")
	fs.StringVar(&peer.CRLFile, "peer-crl-file", "", "Path to the certificate revocation list for peer certificates.")
	f.nameListVar(fs, &peer.AllowedCNs, "peer-cert-allowed-cn", "", "Accept only peer certificates with one of these common names.")
	f.nameListVar(fs, &peer.AllowedHostnames, "peer-cert-allowed-hostname", "",
		"Accept only peer certificates that contain one of these host names.")
	fs.BoolVar(&peer.SkipClientSANVerify, "peer-skip-client-san-verification", false, "Skip checking that a peer's certificate matches "+
		"the address it connects from.")
	fs.StringVar(&peer.TrustedCAFile, "peer-trusted-ca-file", "", "Path to the CA bundle that verifies peer certificates.")
	fs.BoolVar(&c.PeerAutoTLS, "peer-auto-tls", false, "Use TLS for the peer URLs, with a self-signed certificate generated at startup.")
	fs.UintVar(&c.SelfSignedCertValidityYears, "self-signed-cert-validity", c.SelfSignedCertValidityYears,
		"Validity of generated self-signed certificates, in years.")
	f.nameListVar(fs, &c.CipherSuites, "cipher-suites", "",
		"Comma-separated list of TLS cipher suites, by their Go names (default: Go's defaults).")
	fs.StringVar(&c.TLSMinVersion, "tls-min-version", c.TLSMinVersion, "Minimum TLS version: TLS1.2 or TLS1.3.")
	fs.StringVar(&c.TLSMaxVersion, "tls-max-version", "", "Maximum TLS version: TLS1.2 or TLS1.3 (default: Go's default).")
	// etcd has these two settings only in its config file, not as flags.
	f.nameListVar(fs, &client.AllowedCNs, allowedClientCNsFlag, "", "Accept only client certificates with one of these common names.")
	fs.BoolVar(&client.SkipClientSANVerify, clientSkipSANFlag, false,
		"Skip checking that a client's certificate matches the address it connects from.")
}

const (
	allowedClientCNsFlag = "client-cert-allowed-cn"
	clientSkipSANFlag    = "client-skip-client-san-verification"
)

func (f *Flags) registerAuthFlags(fs *pflag.FlagSet) {
	c := &f.cfg
	fs.StringVar(&c.AuthToken, "auth-token", c.AuthToken, "Authentication token type: simple, or "+
		"jwt,pub-key=FILE,priv-key=FILE,sign-method=METHOD,ttl=DURATION.")
	fs.UintVar(&c.AuthTokenTTLSeconds, "auth-token-ttl", c.AuthTokenTTLSeconds,
		"Time after which an unused simple token expires, in seconds.")
	fs.UintVar(&c.BcryptCost, "bcrypt-cost", c.BcryptCost, "bcrypt cost for hashing passwords, from 4 to 31. Any other value means 10.")
}

func (f *Flags) registerLogFlags(fs *pflag.FlagSet) {
	l := &f.logOptions
	fs.StringVar(&l.Level, "log-level", logging.DefaultLevel, "Log level: debug, info, warn, error, dpanic, panic or fatal.")
	listVar(fs, &l.Outputs, "log-outputs", logging.OutputDefault, "Comma-separated list of log outputs: default (same as "+
		"stderr), stderr, stdout, systemd/journal or file paths.")
	fs.StringVar(&l.Format, "log-format", logging.FormatJSON, "Log format: json or console.")
	fs.BoolVar(&l.EnableRotation, "enable-log-rotation", false,
		"Enable rotation of the log file. --log-outputs must contain exactly one file.")
	fs.StringVar(&l.RotationConfigJSON, "log-rotation-config-json", logging.DefaultRotationConfig,
		"Log rotation settings in JSON: maximum size in "+
			"megabytes, and the days and number of files to keep (0 means no limit).")
}

func (f *Flags) registerRocksDBFlags(fs *pflag.FlagSet) {
	o := &f.cfg.RocksDBOptions
	fs.Int64Var(&o.BlockCacheBytes, "rocksdb-block-cache-bytes", o.BlockCacheBytes, "Size of the RocksDB block cache, in bytes.")
	// Older servers reject an unknown config key that begins with "rocksdb", but ignore this one.
	fs.BoolVar(&f.cfg.AdaptiveBlockCache, "adaptive-block-cache", false, "Use less than --rocksdb-block-cache-bytes while "+
		"the store is small or rarely read (default true unless that flag is set).")
	fs.Int64Var(&o.WriteBufferBytes, "rocksdb-write-buffer-bytes", o.WriteBufferBytes,
		"Size of each RocksDB write buffer (memtable), in bytes. --quota-protection limits it to 1/64 of the quota.")
	fs.IntVar(&o.MaxWriteBufferNumber, "rocksdb-max-write-buffer-number", o.MaxWriteBufferNumber,
		"Maximum number of write buffers per column family.")
	fs.IntVar(&o.MaxBackgroundJobs, "rocksdb-max-background-jobs", o.MaxBackgroundJobs,
		"Maximum number of concurrent RocksDB flushes and compactions.")
	fs.IntVar(&o.BloomBitsPerKey, "rocksdb-bloom-bits-per-key", o.BloomBitsPerKey, "Bloom filter bits per key (0 disables bloom filters).")
	fs.Var(NewEnumValue((*string)(&o.Compression), "none", "lz4", "zstd", "snappy"), "rocksdb-compression",
		"RocksDB compression: none, lz4, zstd or snappy.")
	fs.IntVar(&o.MaxOpenFiles, "rocksdb-max-open-files", o.MaxOpenFiles,
		"Maximum number of files that RocksDB keeps open (-1 means no limit).")
	fs.IntVar(&o.Level0FileNumCompactionTrigger, "rocksdb-level0-file-num-compaction-trigger",
		o.Level0FileNumCompactionTrigger, "Number of level-0 files that triggers a RocksDB compaction.")
	fs.IntVar(&o.Level0SlowdownWritesTrigger, "rocksdb-level0-slowdown-writes-trigger", o.Level0SlowdownWritesTrigger,
		"Number of level-0 files at which RocksDB slows down writes.")
	fs.IntVar(&o.Level0StopWritesTrigger, "rocksdb-level0-stop-writes-trigger", o.Level0StopWritesTrigger,
		"Number of level-0 files at which RocksDB stops writes.")
	fs.Int64Var(&o.BytesPerSync, "rocksdb-bytes-per-sync", o.BytesPerSync, "Start writeback of a RocksDB file each time this "+
		"many bytes have been written (0 disables it).")
}
