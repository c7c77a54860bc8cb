package config

import (
	"encoding/json"
	"math"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"metastore.io/metastore/server/store/engine/rocksdb"
)

// LogStartup logs this member's versions and settings, using etcd's field names.
func (c *Config) LogStartup(version, etcdVersion string) {
	d := &c.Discovery
	c.Logger.Info("starting a member",
		"etcd-version", etcdVersion, "metastore-version", version,
		"go-version", runtime.Version(), "go-os", runtime.GOOS, "go-arch", runtime.GOARCH,
		"max-cpu-set", runtime.GOMAXPROCS(0), "max-cpu-available", runtime.NumCPU(),
		"name", c.Name, "data-dir", c.DataDir, "storage-engine", c.StorageEngine,
		"force-new-cluster", c.ForceNewCluster,
		"force-new-cluster-once", c.ForceNewClusterToken,
		"heartbeat-interval", (time.Duration(c.HeartbeatIntervalMillis) * time.Millisecond).String(),
		"election-timeout", (time.Duration(c.ElectionTimeoutMillis) * time.Millisecond).String(),
		"initial-election-tick-advance", c.InitialElectionTickAdvance,
		"snapshot-count", c.SnapshotCount, "snapshot-catchup-entries", c.SnapshotCatchUpEntries,
		"initial-advertise-peer-urls", URLStrings(c.AdvertisePeerURLs), "listen-peer-urls", URLStrings(c.ListenPeerURLs),
		"advertise-client-urls", URLStrings(c.AdvertiseClientURLs), "listen-client-urls", URLStrings(c.ListenClientURLs),
		"listen-client-http-urls", URLStrings(c.ListenClientHTTPURLs), "listen-metrics-urls", URLStrings(c.ListenMetricsURLs),
		"cors", c.CORSOrigins, "host-whitelist", c.HostWhitelist,
		"initial-cluster", c.InitialCluster, "initial-cluster-state", c.InitialClusterState, "initial-cluster-token", c.InitialClusterToken,
		"quota-backend-bytes", c.QuotaBackendBytes, "max-request-bytes", c.MaxRequestBytes, "max-concurrent-streams",
		c.MaxConcurrentStreams,
		"pre-vote", c.PreVote, "feature-gates", c.FeatureGates.String(), "max-learners", c.MaxLearners, "raft-groups", c.MinRaftGroups,
		"corrupt-check-time-interval", c.CorruptCheckInterval.String(), "compact-check-time-interval", c.CompactHashCheckInterval.String(),
		"auto-compaction-mode", c.AutoCompactionMode, "auto-compaction-retention", c.AutoCompactionRetention,
		"discovery-token", d.Token, "discovery-endpoints", strings.Join(d.ClientConfig.Endpoints, ","), "discovery-srv", d.SRVDomain,
		"v2-deprecation", "write-only")
	if !c.ClientTLS.Empty() {
		c.Logger.Info("starting with client TLS", "tls-info", c.ClientTLS.String(), "cipher-suites", c.CipherSuites)
	}
	if !c.PeerTLS.Empty() {
		c.Logger.Info("starting with peer TLS", "tls-info", c.PeerTLS.String(), "cipher-suites", c.CipherSuites)
	}
	c.logWarnings()
}

// ResourceSettingsJSON returns, as JSON, the settings that depend on the container's limits: the Go heap limit in bytes
// (0 for no limit) and the RocksDB options.
func (c *Config) ResourceSettingsJSON() string {
	limit := debug.SetMemoryLimit(-1)
	if limit == math.MaxInt64 {
		limit = 0
	}
	s := struct {
		GoMemLimitBytes int64            `json:"goMemLimitBytes"`
		RocksDB         *rocksdb.Options `json:"rocksdb,omitempty"`
	}{GoMemLimitBytes: limit}
	if c.StorageEngine == EngineRocksDB {
		s.RocksDB = &c.RocksDBOptions
	}
	text, err := json.Marshal(s)
	if err != nil {
		panic("settings: " + err.Error()) // This cannot happen, because the struct contains only numbers and strings.
	}
	return string(text)
}

// logWarnings warns about settings that are valid but probably a mistake.
func (c *Config) logWarnings() {
	if c.Name == "default" {
		c.Logger.Warn("it isn't recommended to use default name, please set a value for --name", "name", c.Name)
	}
	if c.MaxRequestBytes > 10<<20 {
		c.Logger.Warn("exceeded recommended request limit", "max-request-bytes", c.MaxRequestBytes, "recommended-request-bytes", 10<<20)
	}
	for _, u := range c.ListenPeerURLs {
		if IsTLS(u) {
			continue
		}
		if !c.PeerTLS.Empty() {
			c.Logger.Warn("scheme is HTTP while key and cert files are present; ignoring key and cert files", "peer-url", u.String())
		}
		if c.PeerTLS.ClientCertAuth {
			c.Logger.Warn("scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
				"peer-url", u.String())
		}
	}
	if c.EnablePprof {
		c.Logger.Info("pprof is enabled", "path", "/debug/pprof")
	}
}
