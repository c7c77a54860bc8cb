package serverconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// flag is the policy for one server flag.
type flag struct {
	name string
	// ownedAdvice is set if the flag is not passed through. It says why, or what to use instead.
	ownedAdvice string
	// check, if not nil, returns a phrase that explains why a value is not allowed, or "". It leaves values
	// that it cannot parse to the server.
	check func(value string, all Settings) string
}

// flagByName lists every flag of the server, and the former names of owned flags. A test in hack fails if a flag
// is missing. Support bundles include the values of passed flags, so a flag that holds a secret must be owned.
var flagByName = indexByName(
	owned("the operator manages the members' names, files and addresses",
		"name", "data-dir", "wal-dir", "config-file", "listen-client-urls", "listen-client-http-urls",
		"advertise-client-urls", "listen-peer-urls", "initial-advertise-peer-urls", "listen-metrics-urls"),
	owned("the operator manages the membership; use spec.replicas",
		"initial-cluster", "initial-cluster-state", "initial-cluster-token", "max-learners",
		"strict-reconfig-check", "discovery-srv", "discovery-srv-name", "discovery-token", "discovery-endpoints",
		"discovery-dial-timeout", "discovery-request-timeout", "discovery-keepalive-time",
		"discovery-keepalive-timeout", "discovery-insecure-transport", "discovery-insecure-skip-tls-verify",
		"discovery-cert", "discovery-key", "discovery-cacert", "discovery-user", "discovery-password",
		"discovery-fallback"),
	owned("use spec.repair.quorumLoss or kubectl metastore recover",
		"force-new-cluster", "force-new-cluster-once"),
	owned("use a MetaStoreRestore with spec.source.etcdSnapshot", "convert-etcd-data"),
	owned("the member would exit instead of serving", "help", "version"),
	owned("use spec.engine", "storage-engine"),
	owned("use spec.server.quotaBackendBytes", "quota-backend-bytes"),
	owned("use spec.server.quotaProtection", "quota-protection"),
	owned("use spec.server.autoCompaction", "auto-compaction-mode", "auto-compaction-retention"),
	owned("use spec.server.snapshotCount", "snapshot-count"),
	owned("use spec.server.heartbeatIntervalMillis", "heartbeat-interval"),
	owned("use spec.server.electionTimeoutMillis", "election-timeout"),
	owned("use spec.rocksdb", "adaptive-block-cache",
		"rocksdb-block-cache-bytes", "rocksdb-write-buffer-bytes", "rocksdb-max-write-buffer-number",
		"rocksdb-max-background-jobs", "rocksdb-bloom-bits-per-key", "rocksdb-compression",
		"rocksdb-max-open-files", "rocksdb-level0-file-num-compaction-trigger",
		"rocksdb-level0-slowdown-writes-trigger", "rocksdb-level0-stop-writes-trigger", "rocksdb-bytes-per-sync"),
	owned("use spec.keyspaces", "keyspace-domain", "admin-trusted-ca-file"),
	owned("use spec.keyspaces.defaultHosts", "default-keyspace-hosts"),
	owned("use spec.keyspaces.rejectUnknownHosts", "reject-unknown-hosts"),
	owned("use spec.keyspaces.maxGroups", "raft-groups"),
	owned("use spec.tls.client",
		"cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth", "trusted-ca-file",
		"ca-file", "auto-tls", "self-signed-cert-validity", "client-skip-client-san-verification",
		"client-transport-security"),
	owned("use spec.tls.peer",
		"peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file",
		"peer-client-cert-auth", "peer-trusted-ca-file", "peer-ca-file", "peer-auto-tls", "peer-cert-allowed-cn",
		"peer-cert-allowed-hostname", "peer-skip-client-san-verification", "peer-transport-security"),
	owned("it would lock out the operator or the probes; use spec.auth or spec.networkPolicy",
		"client-cert-allowed-cn", "client-cert-allowed-hostname", "host-whitelist"),
	owned("members log to standard error, where Kubernetes collects it",
		"log-outputs", "log-output", "enable-log-rotation", "log-rotation-config-json"),

	// The operator, its Jobs and the archiver size their requests and pings for the defaults.
	limited("max-request-bytes", atLeast(1536<<10)),
	limited("max-txn-ops", atLeast(128)),
	limited("max-concurrent-streams", atLeast(16)),
	limited("auth-token-ttl", atLeast(60)),
	limited("grpc-keepalive-min-time", atMost(5*time.Second)),
	limited("cipher-suites", checkCipherSuites),
	limited("auth-token", checkAuthToken),
	// checkFiles requires the files that these flags name to be mounted.
	passed("audit-log", "client-crl-file", "peer-crl-file"),
	passed("audit-level", "audit-exempt", "redirect-clients", "slow-leader-transfer"),

	// The server alone validates these flags.
	passed(
		"bcrypt-cost", "bootstrap-defrag-threshold-megabytes", "compact-hash-check-time", "corrupt-check-time",
		"cors", "enable-grpc-gateway", "enable-pprof", "feature-gates", "grpc-keepalive-interval",
		"grpc-keepalive-timeout", "initial-election-tick-advance", "log-format", "log-level", "metrics",
		"pre-vote", "snapshot-catchup-entries", "socket-reuse-address", "socket-reuse-port", "tls-max-version",
		"tls-min-version", "warning-apply-duration", "warning-unary-request-duration",
		"watch-progress-notify-interval"),
	// The server accepts these flags of etcd, and logs that they have no effect.
	passed(
		"backend-batch-interval", "backend-batch-limit", "backend-bbolt-freelist-type", "compaction-batch-limit",
		"compaction-sleep-interval", "distributed-tracing-address", "distributed-tracing-instance-id",
		"distributed-tracing-sampling-rate", "distributed-tracing-service-name", "downgrade-check-time",
		"enable-distributed-tracing", "logger", "max-snapshots", "max-wals", "memory-mlock", "raft-read-timeout",
		"raft-write-timeout", "unsafe-no-fsync", "v2-deprecation"),
)

// IsListed reports whether the operator has a policy for a flag.
func IsListed(name string) bool {
	_, ok := flagByName[name]
	return ok
}

// IsPassed reports whether a flag is known to be passed through. The value of such a flag is not a secret.
func IsPassed(name string) bool { return IsListed(name) && flagByName[name].ownedAdvice == "" }

func indexByName(rows ...[]flag) map[string]flag {
	index := map[string]flag{}
	for _, f := range slices.Concat(rows...) {
		index[f.name] = f
	}
	return index
}

func owned(advice string, names ...string) (flags []flag) {
	for _, name := range names {
		flags = append(flags, flag{name: name, ownedAdvice: advice})
	}
	return flags
}

func passed(names ...string) []flag { return owned("", names...) }

func limited(name string, check func(string, Settings) string) []flag {
	return []flag{{name: name, check: check}}
}

func atLeast(limit int) func(string, Settings) string {
	return func(value string, _ Settings) string {
		n, err := strconv.ParseFloat(value, 64)
		if integer, intErr := strconv.ParseInt(value, 0, 64); intErr == nil { // the server also reads octal and hex
			n = float64(integer)
			err = nil
		}
		if err == nil && n < float64(limit) {
			return fmt.Sprintf("is %s; the operator and its Jobs need at least %d", value, limit)
		}
		return ""
	}
}

func atMost(limit time.Duration) func(string, Settings) string {
	return func(value string, _ Settings) string {
		if d, err := time.ParseDuration(value); err == nil && d > limit {
			return fmt.Sprintf("is %s; the operator and its Jobs need at most %s", value, limit)
		}
		return ""
	}
}

var (
	ecdsaSuitePattern = regexp.MustCompile(`TLS_ECDHE_ECDSA_WITH_AES_\d+_GCM`)
	rsaSuitePattern   = regexp.MustCompile(`TLS_ECDHE_RSA_WITH_AES_\d+_GCM`)
)

// checkCipherSuites requires a suite that gRPC clients offer, for either type of certificate. The suites do not
// matter while TLS 1.3 is enabled, because peers, the operator and its Jobs negotiate that version.
func checkCipherSuites(value string, all Settings) string {
	coversBothKeyTypes := ecdsaSuitePattern.MatchString(value) && rsaSuitePattern.MatchString(value)
	if all["tls-max-version"] != "TLS1.2" || value == "" || coversBothKeyTypes {
		return ""
	}
	return "must include an ECDHE_ECDSA and an ECDHE_RSA suite with AES-GCM if tls-max-version is TLS1.2, " +
		"so that peers, the operator and its Jobs can connect"
}
