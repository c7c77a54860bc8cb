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
	ClientLean = "lean"
	ClientGRPC = "grpc"
)

// Config holds the settings of a run. AddFlags sets the defaults, and Validate checks the values.
type Config struct {
	Endpoints   []string
	HostName    string
	Client      string
	Connections int
	InFlight    int
	Rate        int // requests per second; 0 means unlimited
	Count       int64
	Duration    time.Duration
	Timeout     time.Duration // abort after this long without any response
	AllowErrors bool
	Seed        uint64
	ServerPIDs  []int
	Progress    io.Writer // nil disables progress output
	TLS         transport.TLSInfo
	Secure      bool // use TLS even if no TLS file is set

	Prefix     string
	KeySize    int
	ValueSize  int
	KeySpace   int
	Sequential bool

	Serializable bool
	RangeSize    int
	CountOnly    bool
	KeysOnly     bool
	WholePrefix  bool
	Stream       bool
	ReadPercent  int

	Watchers     int
	Streams      int
	WatchedKeys  int
	LagRevisions int

	Leases     int
	TTLSeconds int64
}

// Flags adds the flags common to all scenarios.
func (c *Config) Flags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&c.Endpoints, "endpoints", []string{"127.0.0.1:2379"}, "Comma-separated member endpoints; connections are "+
		"distributed round-robin. https:// enables TLS.")
	fs.StringVar(&c.HostName, "host-name", "", "Host name that selects a keyspace. Requests still go to --endpoints, with this name as their authority.")
	fs.StringVar(&c.Client, "client", ClientLean, "Client to use: lean (low CPU overhead) or grpc (etcd's Go client).")
	fs.IntVar(&c.Connections, "connections", 1, "Number of connections.")
	fs.IntVar(&c.InFlight, "in-flight", 64, "Number of concurrent requests, across all connections.")
	fs.IntVar(&c.Rate, "rate", 0, "Target requests per second, across all connections; 0 is unlimited. If slow responses delay a "+
		"request, the delay is included in its latency.")
	fs.Int64Var(&c.Count, "count", 0, "Number of operations to measure; 0 runs for the whole --duration.")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "How long to measure; with --count, the upper limit.")
	fs.DurationVar(&c.Timeout, "timeout", 30*time.Second, "Abort the run after this long without any response.")
	fs.BoolVar(&c.AllowErrors, "allow-errors", false, "Exit successfully even if operations fail. Errors are still counted.")
	fs.Uint64Var(&c.Seed, "seed", 1, "Seed for the random keys, values and request order.")
	fs.IntSliceVar(&c.ServerPIDs, "server-pid", nil, "Comma-separated process IDs of local members, to measure their CPU time, memory and disk writes.")
	fs.StringVar(&c.TLS.CertFile, "cert", "", "Client certificate file.")
	fs.StringVar(&c.TLS.KeyFile, "key", "", "Private key file of the client certificate.")
	fs.StringVar(&c.TLS.TrustedCAFile, "cacert", "", "CA bundle for verifying the server's certificate.")
	fs.BoolVar(&c.TLS.InsecureSkipVerify, "insecure-skip-tls-verify", false, "Skip verification of the server's certificate.")
	fs.StringVar(&c.Prefix, "prefix", "bench/", "Prefix of all keys.")
	fs.IntVar(&c.KeySize, "key-size", 32, "Size of a key, in bytes.")
	fs.IntVar(&c.ValueSize, "value-size", 256, "Size of a value, in bytes.")
	fs.IntVar(&c.KeySpace, "key-space", 10_000, "Number of distinct keys.")
}

// The following methods register flags that only some scenarios have.

func (c *Config) orderFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.Sequential, "sequential", false, "Access keys sequentially instead of randomly.")
}

func (c *Config) readFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.Serializable, "serializable", false, "Use serializable reads, which may be stale.")
}

func (c *Config) rangeFlags(fs *pflag.FlagSet) {
	c.readFlags(fs)
	fs.IntVar(&c.RangeSize, "range-size", 1000, "Number of keys per range.")
	fs.BoolVar(&c.CountOnly, "count-only", false, "Request only the number of keys.")
	fs.BoolVar(&c.KeysOnly, "keys-only", false, "Request keys without their values.")
	fs.BoolVar(&c.WholePrefix, "whole-prefix", false, "Request all keys under the prefix, ignoring --range-size.")
	fs.BoolVar(&c.Stream, "stream", false, "Use the RangeStream RPC.")
}

func (c *Config) mixFlags(fs *pflag.FlagSet) {
	c.readFlags(fs)
	fs.IntVar(&c.ReadPercent, "read-percent", 50, "Percentage of transactions that are reads.")
}

func (c *Config) watchFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.Watchers, "watchers", 100, "Number of watchers.")
	fs.IntVar(&c.Streams, "streams", 1, "Number of watch streams to spread the watchers over, each on its own connection.")
	fs.IntVar(&c.WatchedKeys, "watched-keys", 1, "Number of keys to write; each watcher watches one of them.")
}

func (c *Config) lagFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.LagRevisions, "behind", 100_000, "Number of revisions that the watcher starts behind.")
}

func (c *Config) leaseFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.Leases, "leases", 1000, "Number of leases.")
}

func (c *Config) ttlFlags(ttl int64) func(fs *pflag.FlagSet) {
	return func(fs *pflag.FlagSet) {
		fs.Int64Var(&c.TTLSeconds, "ttl", ttl, "Lease TTL, in seconds.")
	}
}

// invalidFlag returns the error for an invalid flag value.
func invalidFlag(flag string, value any, allowed string) error {
	return fmt.Errorf("invalid --%s=%v: must be %s", flag, value, allowed)
}

// Validate checks all flag values. Flags that the scenario does not have are zero.
func (c *Config) Validate() error {
	rangeSize := c.RangeSize
	if c.WholePrefix { // --range-size is ignored
		rangeSize = 0
	}
	for _, v := range []struct {
		flag            string
		value, from, to int64
	}{
		{"connections", int64(c.Connections), 1, 100_000},
		{"in-flight", int64(c.InFlight), 1, 1_000_000},
		{"rate", int64(c.Rate), 0, 1_000_000_000},
		{"count", c.Count, 0, 1 << 40},
		{"key-space", int64(c.KeySpace), 1, 1_000_000_000},
		{"key-size", int64(c.KeySize), 1, 1 << 16},
		{"value-size", int64(c.ValueSize), minValueSize, 1 << 30},
		{"range-size", int64(rangeSize), 0, int64(c.KeySpace)},
		{"read-percent", int64(c.ReadPercent), 0, 100},
		{"watchers", int64(c.Watchers), 0, 1_000_000},
		{"streams", int64(c.Streams), 0, 10_000},
		{"watched-keys", int64(c.WatchedKeys), 0, int64(c.KeySpace)},
		{"behind", int64(c.LagRevisions), 0, 1_000_000_000},
		{"leases", int64(c.Leases), 0, 10_000_000},
		{"ttl", c.TTLSeconds, 0, 9_000_000_000},
	} {
		if v.value < v.from || v.value > v.to {
			return invalidFlag(v.flag, v.value, fmt.Sprintf("%d to %d", v.from, v.to))
		}
	}
	if c.Client != ClientLean && c.Client != ClientGRPC {
		return invalidFlag("client", c.Client, ClientLean+" or "+ClientGRPC)
	}
	if c.Duration <= 0 {
		return invalidFlag("duration", c.Duration, "a positive duration")
	}
	if c.Timeout <= 0 {
		return invalidFlag("timeout", c.Timeout, "a positive duration")
	}
	if need := len(c.Prefix) + digits(c.KeySpace); c.KeySize < need {
		return invalidFlag("key-size", c.KeySize, fmt.Sprintf("%d to 65536 with --prefix=%s and --key-space=%d", need, c.Prefix, c.KeySpace))
	}
	if c.Prefix == "" {
		return invalidFlag("prefix", `""`, "at least one byte long")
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
			c.Secure = true
		case scheme != "http":
			return invalidFlag("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		if !strings.Contains(host, ":") {
			return invalidFlag("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		hosts = append(hosts, strings.TrimSuffix(host, "/"))
	}
	if len(hosts) == 0 {
		return invalidFlag("endpoints", `""`, "at least one endpoint")
	}
	c.Endpoints = hosts
	return nil
}

// tlsConfig returns the client's TLS configuration, or nil if TLS is disabled.
func (c *Config) tlsConfig() (*tls.Config, error) {
	if !c.Secure && c.TLS.Empty() && c.TLS.TrustedCAFile == "" {
		return nil, nil
	}
	config, err := c.TLS.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("read the TLS files: %w", err)
	}
	config.ServerName = c.HostName
	return config, nil
}
