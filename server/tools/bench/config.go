package bench

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// Values of Config.ClientKind, which selects the gRPC client that generates the load.
const (
	ClientKindLean = "lean"
	ClientKindGRPC = "grpc"
)

// Config holds the settings of a run. AddFlags sets the defaults, and Validate checks the values.
type Config struct {
	Endpoints         []string
	Username          string
	Password          string
	KeyspaceHostName  string
	ClientKind        string
	ConnectionCount   int
	InFlightRequests  int
	RequestsPerSecond int // RequestsPerSecond is the target request rate; 0 means unlimited.
	OperationCount    int64
	Duration          time.Duration
	ResponseTimeout   time.Duration // ResponseTimeout is how long the benchmark waits without receiving any response before it aborts.
	AllowErrors       bool
	Seed              uint64
	ServerPIDs        []int
	ProgressWriter    io.Writer // If ProgressWriter is nil, no progress is printed.
	TLS               transport.TLSInfo
	ForceTLS          bool // ForceTLS enables TLS even if no certificate or CA file is set.

	KeyPrefix        string
	KeySizeBytes     int
	ValueSizeBytes   int
	DistinctKeyCount int
	SequentialKeys   bool

	SerializableReads      bool
	KeysPerRange           int
	CountOnly              bool
	KeysOnly               bool
	ReadAllKeysUnderPrefix bool
	UseRangeStream         bool
	ReadPercent            int

	WatcherCount        int
	WatchStreamCount    int
	WatchedKeyCount     int
	WatcherLagRevisions int

	LeaseCount      int
	LeaseTTLSeconds int64
}

// AddFlags adds the flags common to all scenarios. The caller sets the endpoints and credentials.
func (c *Config) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&c.KeyspaceHostName, "host-name", "", "Host name of the keyspace to benchmark. It is sent as the HTTP/2 "+
		":authority header; connections still go to --endpoints.")
	fs.StringVar(&c.ClientKind, "client", ClientKindLean,
		"gRPC client implementation: lean (built-in, with low CPU overhead) or grpc (etcd's Go client).")
	fs.IntVar(&c.ConnectionCount, "connections", 1, "Number of connections, distributed round-robin over the endpoints.")
	fs.IntVar(&c.InFlightRequests, "in-flight", 64, "Number of concurrent requests, across all connections.")
	fs.IntVar(&c.RequestsPerSecond, "rate", 0,
		"Target requests per second, across all connections; 0 is unlimited. If slow responses delay a "+
			"request, the delay is included in its latency.")
	fs.Int64Var(&c.OperationCount, "count", 0, "Number of operations to measure; 0 runs for the whole --duration.")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "Duration of the measurement. With --count, this is the maximum duration.")
	fs.DurationVar(&c.ResponseTimeout, "timeout", 30*time.Second, "Abort the run after this long without any response.")
	fs.BoolVar(&c.AllowErrors, "allow-errors", false, "Exit successfully even if operations fail. Errors are still counted.")
	fs.Uint64Var(&c.Seed, "seed", 1, "Seed for the random keys, values and request order.")
	fs.IntSliceVar(&c.ServerPIDs, "server-pid", nil,
		"Comma-separated process IDs of local members, to measure their CPU time, memory and disk writes.")
	fs.StringVar(&c.KeyPrefix, "prefix", "bench/", "Prefix of all keys.")
	fs.IntVar(&c.KeySizeBytes, "key-size", 32, "Size of a key, in bytes.")
	fs.IntVar(&c.ValueSizeBytes, "value-size", 256, "Size of a value, in bytes.")
	fs.IntVar(&c.DistinctKeyCount, "key-space", 10_000, "Number of distinct keys.")
}

// The following methods register the flags that only some benchmark scenarios accept.

func (c *Config) addKeyOrderFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.SequentialKeys, "sequential", false, "Access keys sequentially instead of randomly.")
}

func (c *Config) addReadFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.SerializableReads, "serializable", false, "Use serializable reads, which may be stale.")
}

func (c *Config) addRangeFlags(fs *pflag.FlagSet) {
	c.addReadFlags(fs)
	fs.IntVar(&c.KeysPerRange, "range-size", 1000, "Number of keys per range.")
	fs.BoolVar(&c.CountOnly, "count-only", false, "Request only the number of keys.")
	fs.BoolVar(&c.KeysOnly, "keys-only", false, "Request keys without their values.")
	fs.BoolVar(&c.ReadAllKeysUnderPrefix, "whole-prefix", false, "Request all keys under the prefix, ignoring --range-size.")
	fs.BoolVar(&c.UseRangeStream, "stream", false, "Use the RangeStream RPC.")
}

func (c *Config) addReadWriteMixFlags(fs *pflag.FlagSet) {
	c.addReadFlags(fs)
	fs.IntVar(&c.ReadPercent, "read-percent", 50, "Percentage of transactions that are reads.")
}

func (c *Config) addWatchFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.WatcherCount, "watchers", 100, "Number of watchers.")
	fs.IntVar(&c.WatchStreamCount, "streams", 1, "Number of watch streams to spread the watchers over, each on its own connection.")
	fs.IntVar(&c.WatchedKeyCount, "watched-keys", 1, "Number of keys to write; each watcher watches one of them.")
}

func (c *Config) addWatchLagFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.WatcherLagRevisions, "behind", 100_000, "Number of revisions by which the watcher lags behind when it starts.")
}

func (c *Config) addLeaseFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.LeaseCount, "leases", 1000, "Number of leases.")
}

func (c *Config) newAddTTLFlagFunc(ttl int64) func(fs *pflag.FlagSet) {
	return func(fs *pflag.FlagSet) {
		fs.Int64Var(&c.LeaseTTLSeconds, "ttl", ttl, "Lease TTL, in seconds.")
	}
}

// invalidFlagError returns the error for an invalid flag value.
func invalidFlagError(flag string, value any, allowed string) error {
	return fmt.Errorf("invalid --%s=%v: must be %s", flag, value, allowed)
}

// Validate checks all flag values. Fields whose flags the selected scenario does not register keep their zero
// value.
func (c *Config) Validate() error {
	rangeSize := c.KeysPerRange
	if c.ReadAllKeysUnderPrefix { // With --whole-prefix, --range-size is ignored and need not be valid.
		rangeSize = 0
	}
	for _, v := range []struct {
		flag            string
		value, from, to int64
	}{
		{"connections", int64(c.ConnectionCount), 1, 100_000},
		{"in-flight", int64(c.InFlightRequests), 1, 1_000_000},
		{"rate", int64(c.RequestsPerSecond), 0, 1_000_000_000},
		{"count", c.OperationCount, 0, 1 << 40},
		{"key-space", int64(c.DistinctKeyCount), 1, 1_000_000_000},
		{"key-size", int64(c.KeySizeBytes), 1, 1 << 16},
		{"value-size", int64(c.ValueSizeBytes), minValueSize, 1 << 30},
		{"range-size", int64(rangeSize), 0, int64(c.DistinctKeyCount)},
		{"read-percent", int64(c.ReadPercent), 0, 100},
		{"watchers", int64(c.WatcherCount), 0, 1_000_000},
		{"streams", int64(c.WatchStreamCount), 0, 10_000},
		{"watched-keys", int64(c.WatchedKeyCount), 0, int64(c.DistinctKeyCount)},
		{"behind", int64(c.WatcherLagRevisions), 0, 1_000_000_000},
		{"leases", int64(c.LeaseCount), 0, 10_000_000},
		{"ttl", c.LeaseTTLSeconds, 0, 9_000_000_000},
	} {
		if v.value < v.from || v.value > v.to {
			return invalidFlagError(v.flag, v.value, fmt.Sprintf("%d to %d", v.from, v.to))
		}
	}
	if c.ClientKind != ClientKindLean && c.ClientKind != ClientKindGRPC {
		return invalidFlagError("client", c.ClientKind, ClientKindLean+" or "+ClientKindGRPC)
	}
	if c.Duration <= 0 {
		return invalidFlagError("duration", c.Duration, "a positive duration")
	}
	if c.ResponseTimeout <= 0 {
		return invalidFlagError("timeout", c.ResponseTimeout, "a positive duration")
	}
	if need := len(c.KeyPrefix) + decimalDigitCount(c.DistinctKeyCount); c.KeySizeBytes < need {
		return invalidFlagError("key-size", c.KeySizeBytes,
			fmt.Sprintf("%d to 65536 with --prefix=%s and --key-space=%d", need, c.KeyPrefix, c.DistinctKeyCount))
	}
	if c.KeyPrefix == "" {
		return invalidFlagError("prefix", `""`, "at least one byte long")
	}
	return c.parseEndpoints()
}

// parseEndpoints strips the schemes from the endpoints. A single https endpoint enables TLS for all of them.
func (c *Config) parseEndpoints() error {
	var hosts []string
	for _, e := range c.Endpoints {
		scheme, host, found := strings.Cut(e, "://")
		switch {
		case !found:
			host = e
		case scheme == "https":
			c.ForceTLS = true
		case scheme != "http":
			return invalidFlagError("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		if !strings.Contains(host, ":") {
			return invalidFlagError("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		hosts = append(hosts, strings.TrimSuffix(host, "/"))
	}
	if len(hosts) == 0 {
		return invalidFlagError("endpoints", `""`, "at least one endpoint")
	}
	c.Endpoints = hosts
	return nil
}

// tlsConfig returns the client's TLS configuration, or nil if TLS is disabled.
func (c *Config) tlsConfig() (*tls.Config, error) {
	if !c.ForceTLS && c.TLS.Empty() && c.TLS.TrustedCAFile == "" {
		return nil, nil
	}
	config, err := c.TLS.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("read the TLS files: %w", err)
	}
	config.ServerName = c.KeyspaceHostName
	return config, nil
}
