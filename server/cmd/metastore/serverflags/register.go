package serverflags

import (
	"math"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
)

func (f *Flags) Register(fs *pflag.FlagSet) {
	f.c = config.Default()
	fs.StringVar(&f.configFile, "config-file", "", "Path to the server configuration file. It replaces etcd's flags and environment variables; durations in it may also be whole nanoseconds.")
	f.registerMember(fs)
	f.registerCluster(fs)
	f.registerDiscovery(fs)
	f.registerRaft(fs)
	f.registerLimits(fs)
	f.registerChecks(fs)
	f.registerTLS(fs)
	f.registerAuth(fs)
	f.registerLog(fs)
	f.registerRocksDB(fs)
	registerIgnored(fs)
	takeExponents(fs)
}

func (f *Flags) registerMember(fs *pflag.FlagSet) {
	c := &f.c
	fs.StringVar(&c.Name, "name", c.Name, "Human-readable name for this member.")
	fs.StringVar(&c.DataDir, "data-dir", "", "Path to the data directory; ${name}.metastore when not given.")
	RegisterEngine(fs, &c.StorageEngine)
	fs.StringVar(&f.listenClient, "listen-client-urls", "http://localhost:2379", "URLs to listen on for client traffic.")
	fs.StringVar(&f.listenClientHTTP, "listen-client-http-urls", "", "URLs to listen on for HTTP only; the other client URLs then are for gRPC only.")
	fs.StringVar(&f.advertiseClient, "advertise-client-urls", "http://localhost:2379", "This member's client URLs, as clients reach them.")
	fs.StringVar(&c.KeyspaceDomain, "keyspace-domain", "", "Domains whose subdomains lead clients to keyspaces: NAME.DOMAIN to the keyspace NAME. Commas separate several.")
	fs.StringVar(&f.listenPeer, "listen-peer-urls", "http://localhost:2380", "URLs to listen on for peer traffic.")
	fs.StringVar(&f.advertisePeer, "initial-advertise-peer-urls", "http://localhost:2380", "This member's peer URLs, as the other members reach them.")
	fs.StringVar(&f.listenMetrics, "listen-metrics-urls", "", "More URLs that answer /metrics, /health, /livez and /readyz, as the client URLs do.")
	fs.BoolVar(&c.Socket.ReusePort, "socket-reuse-port", false, "Set SO_REUSEPORT on listeners.")
	fs.BoolVar(&c.Socket.ReuseAddress, "socket-reuse-address", false, "Set SO_REUSEADDR on listeners.")
	fs.BoolVar(&c.EnableGRPCGateway, "enable-grpc-gateway", c.EnableGRPCGateway, "Serve JSON over HTTP under /v3/.")
	fs.BoolVar(&c.EnablePprof, "enable-pprof", false, "Serve profiles under /debug/pprof/ on the client URLs.")
	fs.StringVar(&c.Metrics, "metrics", c.Metrics, "basic, or extensive for histograms of gRPC.")
	fs.Var(gates{&f.featureGates}, "feature-gates", "etcd's feature gates, as NAME=true|false pairs.")
	fs.StringVar(&f.cors, "cors", "*", "Origins of web pages that may call this member; * or nothing allows all.")
	fs.StringVar(&f.hostWhitelist, "host-whitelist", "*", "Host names by which HTTP requests without TLS may call this member; * or nothing allows all.")
}

func (f *Flags) registerCluster(fs *pflag.FlagSet) {
	c := &f.c
	fs.StringVar(&c.InitialCluster, "initial-cluster", "", "First members, as name=URL pairs; this member alone when not given.")
	fs.StringVar(&c.InitialClusterState, "initial-cluster-state", c.InitialClusterState, "new, or existing to join a running cluster.")
	fs.StringVar(&c.InitialClusterToken, "initial-cluster-token", c.InitialClusterToken, "Token of the cluster; give each cluster its own.")
	fs.BoolVar(&c.ForceNewCluster, "force-new-cluster", false, "Make this member the only one of its cluster, with all its data; the others are removed.")
	fs.StringVar(&c.ForceNewClusterOnce, "force-new-cluster-once", "", "Like --force-new-cluster, but only at the first start with this word; later starts with it change nothing.")
	fs.BoolVar(&c.StrictReconfigCheck, "strict-reconfig-check", c.StrictReconfigCheck, "Refuse membership changes that would cost the quorum.")
	fs.IntVar(&c.MaxLearners, "max-learners", c.MaxLearners, "Most learners that the cluster may have at a time.")
	fs.IntVar(&c.RaftGroups, "raft-groups", c.RaftGroups, "Fewest Raft groups that the cluster has. Those that are missing are added once all members run this version; none can go back then.")
}

func (f *Flags) registerDiscovery(fs *pflag.FlagSet) {
	d := &f.c.Discovery
	s := &d.Spec
	fs.StringVar(&d.SRV, "discovery-srv", "", "DNS domain whose SRV records name the first members.")
	fs.StringVar(&d.SRVName, "discovery-srv-name", "", "Suffix of the service's name in SRV records.")
	fs.StringVar(&d.Token, "discovery-token", "", "Token under which the first members find each other in another cluster.")
	fs.StringVar(&f.discoveryEndpoints, "discovery-endpoints", "", "Client URLs of the cluster in which the first members find each other.")
	fs.DurationVar(&s.DialTimeout, "discovery-dial-timeout", s.DialTimeout, "Discovery: time to connect.")
	fs.DurationVar(&s.RequestTimeout, "discovery-request-timeout", s.RequestTimeout, "Discovery: time for a request.")
	fs.DurationVar(&s.KeepAliveTime, "discovery-keepalive-time", s.KeepAliveTime, "Discovery: time between pings.")
	fs.DurationVar(&s.KeepAliveTimeout, "discovery-keepalive-timeout", s.KeepAliveTimeout, "Discovery: time for an answer to a ping.")
	fs.BoolVar(&s.Secure.InsecureTransport, "discovery-insecure-transport", s.Secure.InsecureTransport, "Discovery: connect without TLS.")
	fs.BoolVar(&s.Secure.InsecureSkipVerify, "discovery-insecure-skip-tls-verify", false, "Discovery: do not check the server's certificate.")
	fs.StringVar(&s.Secure.Cert, "discovery-cert", "", "Discovery: certificate to show.")
	fs.StringVar(&s.Secure.Key, "discovery-key", "", "Discovery: its key.")
	fs.StringVar(&s.Secure.Cacert, "discovery-cacert", "", "Discovery: CA of the server's certificate.")
	fs.StringVar(&s.Auth.Username, "discovery-user", "", "Discovery: user, or user:password.")
	fs.StringVar(&s.Auth.Password, "discovery-password", "", "Discovery: the user's password.")
}

func (f *Flags) registerRaft(fs *pflag.FlagSet) {
	c := &f.c
	fs.UintVar(&c.HeartbeatMillis, "heartbeat-interval", c.HeartbeatMillis, "Milliseconds between two heartbeats of the leader.")
	fs.UintVar(&c.ElectionMillis, "election-timeout", c.ElectionMillis, "Milliseconds without a heartbeat after which a member stands for election.")
	fs.BoolVar(&c.PreVote, "pre-vote", c.PreVote, "Before standing for election, ask the others whether they would vote for this member.")
	fs.BoolVar(&c.ElectionTickAdvance, "initial-election-tick-advance", c.ElectionTickAdvance, "Wait less for the first election after a start.")
	fs.Uint64Var(&c.SnapshotCount, "snapshot-count", c.SnapshotCount, "Log entries after which the engine is flushed and the log shortened.")
	fs.Uint64Var(&c.SnapshotCatchUp, "snapshot-catchup-entries", c.SnapshotCatchUp, "Log entries kept for slow followers.")
}

func (f *Flags) registerLimits(fs *pflag.FlagSet) {
	c := &f.c
	fs.Int64Var(&c.QuotaBackendBytes, "quota-backend-bytes", 0, "Bytes of data at which the NOSPACE alarm stops writes; 0 is 2 GiB, a negative number no limit.")
	fs.UintVar(&c.MaxTxnOps, "max-txn-ops", c.MaxTxnOps, "Most operations in one transaction.")
	fs.UintVar(&c.MaxRequestBytes, "max-request-bytes", c.MaxRequestBytes, "Largest request, in bytes.")
	fs.Uint32Var(&c.MaxConcurrentStreams, "max-concurrent-streams", math.MaxUint32, "Most streams at a time on one client connection.")
	fs.Var(Enum(&c.AutoCompactionMode, "periodic", "revision"), "auto-compaction-mode",
		"What --auto-compaction-retention counts: periodic for time, revision for revisions.")
	fs.StringVar(&c.AutoCompactionSetting, "auto-compaction-retention", c.AutoCompactionSetting, "History to keep: hours or a duration such as 30m (periodic), or revisions (revision); 0 keeps all.")
	fs.DurationVar(&c.WatchProgressInterval, "watch-progress-notify-interval", c.WatchProgressInterval, "How often an idle watcher is told the current revision.")
	fs.DurationVar(&c.KeepAliveMinTime, "grpc-keepalive-min-time", c.KeepAliveMinTime, "Shortest time that a client may leave between two pings.")
	fs.DurationVar(&c.KeepAliveInterval, "grpc-keepalive-interval", c.KeepAliveInterval, "Time between the server's pings; 0 is gRPC's default.")
	fs.DurationVar(&c.KeepAliveTimeout, "grpc-keepalive-timeout", c.KeepAliveTimeout, "Time for an answer to a ping; 0 is gRPC's default.")
	fs.DurationVar(&c.WarnApplyAfter, "warning-apply-duration", c.WarnApplyAfter, "Log a warning when applying commands takes longer.")
	fs.DurationVar(&c.WarnRequestAfter, "warning-unary-request-duration", c.WarnRequestAfter, "Log a warning when answering a request takes longer.")
}

func (f *Flags) registerChecks(fs *pflag.FlagSet) {
	c := &f.c
	fs.DurationVar(&c.CorruptCheckTime, "corrupt-check-time", 0, "Time between two comparisons of the members' data; 0 is never.")
	fs.DurationVar(&c.CompactHashCheckTime, "compact-hash-check-time", c.CompactHashCheckTime, "Time between two comparisons of compacted data, with the feature gate CompactHashCheck.")
	fs.UintVar(&c.DefragMegabytes, "bootstrap-defrag-threshold-megabytes", 0, "Defragment at the start when that frees so many megabytes; 0 is never.")
}

func (f *Flags) registerTLS(fs *pflag.FlagSet) {
	c := &f.c
	client, peer := &c.ClientTLS, &c.PeerTLS
	fs.StringVar(&client.CertFile, "cert-file", "", "Certificate for client traffic.")
	fs.StringVar(&client.KeyFile, "key-file", "", "Key for client traffic.")
	fs.StringVar(&client.ClientCertFile, "client-cert-file", "", "Certificate that this member shows as a client of client URLs.")
	fs.StringVar(&client.ClientKeyFile, "client-key-file", "", "Key of --client-cert-file.")
	fs.BoolVar(&client.ClientCertAuth, "client-cert-auth", false, "Let in only clients that show a valid certificate.")
	fs.StringVar(&client.CRLFile, "client-crl-file", "", "File with the revoked certificates of clients.")
	fs.StringVar(&f.clientHosts, "client-cert-allowed-hostname", "", "Let in only clients whose certificate has one of these host names.")
	fs.StringVar(&client.TrustedCAFile, "trusted-ca-file", "", "CA that client certificates are checked against.")
	fs.StringVar(&c.AdminCAFile, "admin-trusted-ca-file", "", "CA of administrators. With it, only they and root manage keyspaces, groups and upgrades.")
	fs.BoolVar(&c.ClientAutoTLS, "auto-tls", false, "Use TLS for clients, with a certificate that is made at the start.")
	fs.StringVar(&peer.CertFile, "peer-cert-file", "", "Certificate for peer traffic.")
	fs.StringVar(&peer.KeyFile, "peer-key-file", "", "Key for peer traffic.")
	fs.StringVar(&peer.ClientCertFile, "peer-client-cert-file", "", "Certificate that this member shows when it calls peers; --peer-cert-file when not given.")
	fs.StringVar(&peer.ClientKeyFile, "peer-client-key-file", "", "Key of --peer-client-cert-file.")
	fs.BoolVar(&peer.ClientCertAuth, "peer-client-cert-auth", false, "Let in only peers that show a valid certificate.")
	fs.StringVar(&peer.CRLFile, "peer-crl-file", "", "File with the revoked certificates of peers.")
	fs.StringVar(&f.peerCNs, "peer-cert-allowed-cn", "", "Let in only peers whose certificate has one of these common names.")
	fs.StringVar(&f.peerHosts, "peer-cert-allowed-hostname", "", "Let in only peers whose certificate has one of these host names.")
	fs.BoolVar(&peer.SkipClientSANVerify, "peer-skip-client-san-verification", false, "Do not compare a peer's certificate with the address that the peer calls from.")
	fs.StringVar(&peer.TrustedCAFile, "peer-trusted-ca-file", "", "CA that peer certificates are checked against.")
	fs.BoolVar(&c.PeerAutoTLS, "peer-auto-tls", false, "Use TLS for peers, with a certificate that is made at the start.")
	fs.UintVar(&c.SelfSignedYears, "self-signed-cert-validity", c.SelfSignedYears, "Years for which certificates made at the start are valid.")
	fs.StringVar(&f.cipherSuites, "cipher-suites", "", "TLS cipher suites, by Go's names; Go's choice when not given.")
	fs.StringVar(&c.TLSMinVersion, "tls-min-version", c.TLSMinVersion, "TLS1.2 or TLS1.3.")
	fs.StringVar(&c.TLSMaxVersion, "tls-max-version", "", "TLS1.2 or TLS1.3; Go's choice when not given.")
	// In etcd, these are keys of the config file only.
	fs.StringVar(&f.clientCNs, clientCNsFlag, "", "Let in only clients whose certificate has one of these common names.")
	fs.BoolVar(&client.SkipClientSANVerify, clientSkipFlag, false, "Do not compare a client's certificate with the address that the client calls from.")
}

const (
	clientCNsFlag  = "client-cert-allowed-cn"
	clientSkipFlag = "client-skip-client-san-verification"
)

func (f *Flags) registerAuth(fs *pflag.FlagSet) {
	c := &f.c
	fs.StringVar(&c.AuthToken, "auth-token", c.AuthToken, "Tokens of users: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=METHOD,ttl=DURATION.")
	fs.UintVar(&c.AuthTokenTTLSeconds, "auth-token-ttl", c.AuthTokenTTLSeconds, "Seconds after which an unused simple token ends.")
	fs.UintVar(&c.BcryptCost, "bcrypt-cost", c.BcryptCost, "Cost of hashing a password, 4 to 31; 10 for any other.")
}

func (f *Flags) registerLog(fs *pflag.FlagSet) {
	l := &f.log
	fs.StringVar(&l.Level, "log-level", logging.DefaultLevel, "debug, info, warn, error, dpanic, panic or fatal.")
	fs.StringVar(&l.Outputs, "log-outputs", logging.OutputDefault, "default or stderr, stdout, systemd/journal, or files, with commas between.")
	fs.StringVar(&l.Format, "log-format", logging.FormatJSON, "json or console.")
	fs.BoolVar(&l.Rotate, "enable-log-rotation", false, "Rotate the one file of --log-outputs.")
	fs.StringVar(&l.Rotation, "log-rotation-config-json", logging.DefaultRotation, "How to rotate: megabytes, days and files to keep; 0 is no limit.")
}

func (f *Flags) registerRocksDB(fs *pflag.FlagSet) {
	o := &f.c.RocksDB
	fs.Int64Var(&o.BlockCacheBytes, "rocksdb-block-cache-bytes", o.BlockCacheBytes, "Size of the block cache, in bytes.")
	fs.Int64Var(&o.WriteBufferBytes, "rocksdb-write-buffer-bytes", o.WriteBufferBytes, "Size of a write buffer, in bytes.")
	fs.IntVar(&o.MaxWriteBufferNumber, "rocksdb-max-write-buffer-number", o.MaxWriteBufferNumber, "Most write buffers of a column family.")
	fs.IntVar(&o.MaxBackgroundJobs, "rocksdb-max-background-jobs", o.MaxBackgroundJobs, "Most flushes and compactions at a time.")
	fs.IntVar(&o.BloomBitsPerKey, "rocksdb-bloom-bits-per-key", o.BloomBitsPerKey, "Bits per key of the bloom filters; 0 is no filters.")
	f.compression = string(o.Compression)
	fs.Var(Enum(&f.compression, "none", "lz4", "zstd", "snappy"), "rocksdb-compression", "none, lz4, zstd or snappy.")
	fs.IntVar(&o.MaxOpenFiles, "rocksdb-max-open-files", o.MaxOpenFiles, "Most open files; -1 is no limit.")
	fs.IntVar(&o.Level0FileNumCompactionTrigger, "rocksdb-level0-file-num-compaction-trigger", o.Level0FileNumCompactionTrigger, "Files of level 0 that start a compaction.")
	fs.IntVar(&o.Level0SlowdownWritesTrigger, "rocksdb-level0-slowdown-writes-trigger", o.Level0SlowdownWritesTrigger, "Files of level 0 that slow writes down.")
	fs.IntVar(&o.Level0StopWritesTrigger, "rocksdb-level0-stop-writes-trigger", o.Level0StopWritesTrigger, "Files of level 0 that stop writes.")
	fs.Int64Var(&o.BytesPerSync, "rocksdb-bytes-per-sync", o.BytesPerSync, "Bytes after which the disk is asked to write what a file has so far; 0 is never.")
}
