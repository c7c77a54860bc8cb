package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxElectionMillis is etcd's upper limit for the election timeout.
	maxElectionMillis = 50_000
	maxRequestBytes   = 256 << 20
)

// Validate returns an error for the first invalid setting, naming the flag, its value and the allowed values.
func (c *Config) Validate() error {
	for _, check := range []func() error{
		c.validateMember, c.validateURLs, c.validateBootstrap, c.validateTimeouts, c.validateLimits,
		c.validateSecurity, c.validateFeatureGates, c.validateStorage, c.Audit.Validate,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Config) validateMember() error {
	switch {
	case c.Name == "":
		return invalidFlagError("name", c.Name, "a non-empty name")
	case c.MetricsLevel != "" && c.MetricsLevel != "basic" && c.MetricsLevel != "extensive":
		return invalidFlagError("metrics", c.MetricsLevel, "basic or extensive")
	}
	for _, domain := range c.KeyspaceDomains() {
		if !isValidDomainName(domain) {
			return invalidFlagError("keyspace-domain", c.KeyspaceDomain,
				"a comma-separated list of domain names such as stores.example.org")
		}
	}
	if err := c.validateDefaultKeyspaceHosts(); err != nil {
		return err
	}
	if _, err := auth.ParseTokenScheme(c.AuthToken); err != nil {
		return fmt.Errorf("--auth-token: %w", err)
	}
	return nil
}

// KeyspaceDomains splits the comma-separated KeyspaceDomain setting. It keeps empty elements, so that
// validation rejects them. An empty element usually comes from an unset environment variable; ignoring it
// would silently route that domain's clients to the default keyspace.
func (c *Config) KeyspaceDomains() (domains []string) {
	if c.KeyspaceDomain == "" {
		return nil
	}
	for domain := range strings.SplitSeq(c.KeyspaceDomain, ",") {
		domains = append(domains, strings.TrimSpace(domain))
	}
	return domains
}

// isValidDomainName reports whether s is a valid domain name, without a wildcard, port or scheme.
func isValidDomainName(s string) bool {
	for _, label := range strings.Split(s, ".") {
		if label == "" || strings.Trim(strings.ToLower(label), "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			return false
		}
	}
	return len(s) < 190 && net.ParseIP(s) == nil // The length limit leaves space to prepend a keyspace name and a dot.
}

func (c *Config) validateBootstrap() error {
	if c.InitialClusterState != "new" && c.InitialClusterState != "existing" {
		return invalidFlagError("initial-cluster-state", c.InitialClusterState, "new or existing")
	}
	d := &c.Discovery
	methods := 0
	for _, given := range []bool{c.InitialCluster != "", d.SRVDomain != "", len(d.ClientConfig.Endpoints) > 0} {
		if given {
			methods++
		}
	}
	switch {
	case methods > 1:
		return errors.New("only one of --initial-cluster, --discovery-endpoints and --discovery-srv is allowed")
	case (d.Token != "") != (len(d.ClientConfig.Endpoints) > 0):
		return errors.New("both --discovery-token and --discovery-endpoints must be set")
	}
	return nil
}

func (c *Config) validateTimeouts() error {
	switch {
	case c.HeartbeatIntervalMillis == 0:
		return invalidFlagError("heartbeat-interval", c.HeartbeatIntervalMillis, "1 ms or more")
	case c.ElectionTimeoutMillis < 5*c.HeartbeatIntervalMillis:
		return invalidFlagError("election-timeout", c.ElectionTimeoutMillis,
			fmt.Sprintf("at least five times the heartbeat interval, %d ms", 5*c.HeartbeatIntervalMillis))
	case c.ElectionTimeoutMillis > maxElectionMillis:
		return invalidFlagError("election-timeout", c.ElectionTimeoutMillis, fmt.Sprintf("at most %d ms", maxElectionMillis))
	case c.CompactHashCheckInterval <= 0:
		return invalidFlagError("compact-hash-check-time", c.CompactHashCheckInterval, "a positive duration")
	case c.CorruptCheckInterval < 0:
		return invalidFlagError("corrupt-check-time", c.CorruptCheckInterval, "0 or more")
	}
	_, err := c.ParseCompactionPolicy()
	return err
}

func (c *Config) validateLimits() error {
	switch {
	case c.SnapshotCount == 0:
		return invalidFlagError("snapshot-count", c.SnapshotCount, "1 or more")
	case c.MaxTxnOps == 0:
		return invalidFlagError("max-txn-ops", c.MaxTxnOps, "1 or more")
	case c.MaxRequestBytes == 0 || c.MaxRequestBytes > maxRequestBytes:
		return invalidFlagError("max-request-bytes", c.MaxRequestBytes, fmt.Sprintf("1 to %d", maxRequestBytes))
	case c.MaxLearners < 0:
		return invalidFlagError("max-learners", c.MaxLearners, "0 or more")
	case c.MinRaftGroups < 1 || c.MinRaftGroups > state.MaxGroups:
		return invalidFlagError("raft-groups", c.MinRaftGroups, fmt.Sprintf("1 to %d", state.MaxGroups))
	}
	return nil
}

func (c *Config) validateStorage() error {
	switch {
	case c.StorageEngine != EngineMemory && c.StorageEngine != EngineRocksDB:
		return invalidFlagError("storage-engine", c.StorageEngine, "rocksdb or memory")
	case c.StorageEngine == EngineRocksDB && !rocksdb.IsCompiledIn:
		return errors.New(
			"--storage-engine=rocksdb is not valid: this binary was built without RocksDB; use --storage-engine=memory; " +
				rocksdb.InstallHint)
	case c.StorageEngine == EngineRocksDB:
		return c.RocksDBOptions.Validate()
	}
	return nil
}

func (c *Config) validateSecurity() error {
	minVersion, err := tlsutil.GetTLSVersion(c.TLSMinVersion)
	if err != nil {
		return invalidFlagError("tls-min-version", c.TLSMinVersion, "TLS1.2 or TLS1.3")
	}
	maxVersion, err := tlsutil.GetTLSVersion(c.TLSMaxVersion)
	if err != nil {
		return invalidFlagError("tls-max-version", c.TLSMaxVersion, "TLS1.2 or TLS1.3")
	}
	if _, err := tlsutil.GetCipherSuites(c.CipherSuites); err != nil {
		return fmt.Errorf("--cipher-suites=%s is not valid: %w; use Go's cipher suite names", strings.Join(c.CipherSuites, ","), err)
	}
	usesAutoTLS := c.ClientAutoTLS || c.PeerAutoTLS
	switch {
	case maxVersion != 0 && minVersion > maxVersion:
		return invalidFlagError("tls-min-version", c.TLSMinVersion, "a version up to --tls-max-version="+c.TLSMaxVersion)
	case minVersion == tls.VersionTLS13 && len(c.CipherSuites) > 0:
		return errors.New("--cipher-suites cannot be combined with --tls-min-version=TLS1.3, whose cipher suites are not configurable")
	case c.SelfSignedCertValidityYears == 0 && usesAutoTLS:
		return invalidFlagError("self-signed-cert-validity", c.SelfSignedCertValidityYears, "1 year or more")
	case len(c.PeerTLS.AllowedCNs) > 0 && len(c.PeerTLS.AllowedHostnames) > 0:
		return errors.New("only one of --peer-cert-allowed-cn and --peer-cert-allowed-hostname is allowed")
	}
	return c.validateTLSFiles()
}

// validateTLSFiles verifies that certificates are configured for every TLS listener.
func (c *Config) validateTLSFiles() error {
	if c.ClientTLS.Empty() && !c.ClientAutoTLS {
		for _, u := range slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs) {
			if IsTLS(u) {
				return fmt.Errorf("TLS key/cert (--cert-file, --key-file) must be provided for client url %s with HTTPS scheme", u.String())
			}
		}
		if slices.ContainsFunc(c.ListenMetricsURLs, IsTLS) {
			return errors.New("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url")
		}
	}
	if c.PeerTLS.Empty() && !c.PeerAutoTLS {
		for _, u := range c.ListenPeerURLs {
			if IsTLS(u) {
				return fmt.Errorf("TLS key/cert (--peer-cert-file, --peer-key-file) must be provided for peer url %s with HTTPS scheme",
					u.String())
			}
		}
	}
	return nil
}

func (c *Config) validateURLs() error {
	for _, l := range []struct {
		flag   string
		urls   []url.URL
		listen bool
		need   bool
	}{
		{"listen-client-urls", c.ListenClientURLs, true, true},
		{"listen-client-http-urls", c.ListenClientHTTPURLs, true, false},
		{"listen-peer-urls", c.ListenPeerURLs, true, true},
		{"listen-metrics-urls", c.ListenMetricsURLs, true, false},
		{"advertise-client-urls", c.AdvertiseClientURLs, false, true},
		{"initial-advertise-peer-urls", c.AdvertisePeerURLs, false, true},
	} {
		if len(l.urls) == 0 && l.need {
			return invalidFlagError(l.flag, "", "at least one URL")
		}
		for _, u := range l.urls {
			if err := checkURL(l.flag, u, l.listen); err != nil {
				return err
			}
		}
	}
	for _, u := range c.ListenClientHTTPURLs {
		if slices.ContainsFunc(c.ListenClientURLs, func(o url.URL) bool { return ListenAddress(o) == ListenAddress(u) }) {
			return invalidFlagError("listen-client-http-urls", u.String(), "an address that is not in --listen-client-urls")
		}
	}
	return nil
}

// invalidFlagError returns an error that names a flag, its value and the expected values.
func invalidFlagError(flag string, value any, allowed string) error {
	return fmt.Errorf("--%s=%v is not valid: expected %s", flag, value, allowed)
}
