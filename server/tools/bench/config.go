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

// Clients that can send the load.
const (
	ClientLean = "lean"
	ClientGRPC = "grpc"
)

// Config holds the settings of a run. Flags sets the defaults, Validate checks them.
type Config struct {
	Endpoints   []string
	HostName    string
	Client      string
	Connections int
	InFlight    int
	Rate        int // requests a second; 0 is as many as possible
	Count       int64
	Duration    time.Duration
	Timeout     time.Duration // without any reply
	AllowErrors bool
	Seed        uint64
	ServerPIDs  []int
	Progress    io.Writer // nil is none
	TLS         transport.TLSInfo
	Secure      bool // connect with TLS, also when no file is given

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

	Watchers    int
	Streams     int
	WatchedKeys int
	Behind      int

	Leases     int
	TTLSeconds int64
}

// Flags adds the flags common to all scenarios.
func (c *Config) Flags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&c.Endpoints, "endpoints", []string{"127.0.0.1:2379"}, "Members, with commas between; connections go to them in turn. https:// is with TLS.")
	fs.StringVar(&c.HostName, "host-name", "", "Host name of a keyspace. Calls go to the endpoints, and name this host.")
	fs.StringVar(&c.Client, "client", ClientLean, "lean, which costs little, or grpc, which is etcd's client for Go.")
	fs.IntVar(&c.Connections, "connections", 1, "Connections to the members.")
	fs.IntVar(&c.InFlight, "in-flight", 64, "Requests under way at a time, over all connections.")
	fs.IntVar(&c.Rate, "rate", 0, "Requests to send each second, over all connections; 0 is as many as possible. If one is sent late because others take long, the delay counts.")
	fs.Int64Var(&c.Count, "count", 0, "Operations to measure; 0 is as many as --duration allows.")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "How long to measure; with --count, at most.")
	fs.DurationVar(&c.Timeout, "timeout", 30*time.Second, "Give the run up after so long without any reply.")
	fs.BoolVar(&c.AllowErrors, "allow-errors", false, "Succeed in spite of errors, which are counted all the same.")
	fs.Uint64Var(&c.Seed, "seed", 1, "Seed of the random keys, values and their order.")
	fs.IntSliceVar(&c.ServerPIDs, "server-pid", nil, "Process IDs of members on this machine, with commas between: their CPU time, memory and writes are measured.")
	fs.StringVar(&c.TLS.CertFile, "cert", "", "Certificate to show to the server.")
	fs.StringVar(&c.TLS.KeyFile, "key", "", "Its key.")
	fs.StringVar(&c.TLS.TrustedCAFile, "cacert", "", "CA that the server's certificate is checked against.")
	fs.BoolVar(&c.TLS.InsecureSkipVerify, "insecure-skip-tls-verify", false, "Do not check the server's certificate.")
	fs.StringVar(&c.Prefix, "prefix", "bench/", "Beginning of all keys.")
	fs.IntVar(&c.KeySize, "key-size", 32, "Size of a key, in bytes.")
	fs.IntVar(&c.ValueSize, "value-size", 256, "Size of a value, in bytes.")
	fs.IntVar(&c.KeySpace, "key-space", 10_000, "Number of different keys.")
}

// These are groups of flags that some scenarios add to the common ones.

func (c *Config) orderFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.Sequential, "sequential", false, "Take keys in order, not at random.")
}

func (c *Config) readFlags(fs *pflag.FlagSet) {
	fs.BoolVar(&c.Serializable, "serializable", false, "Let each member answer from its own data; reads may be stale.")
}

func (c *Config) rangeFlags(fs *pflag.FlagSet) {
	c.readFlags(fs)
	fs.IntVar(&c.RangeSize, "range-size", 1000, "Keys in a range.")
	fs.BoolVar(&c.CountOnly, "count-only", false, "Ask only how many keys there are.")
	fs.BoolVar(&c.KeysOnly, "keys-only", false, "Ask for keys without values.")
	fs.BoolVar(&c.WholePrefix, "whole-prefix", false, "Ask for all keys of the prefix; --range-size does not count.")
	fs.BoolVar(&c.Stream, "stream", false, "Read by RangeStream.")
}

func (c *Config) mixFlags(fs *pflag.FlagSet) {
	c.readFlags(fs)
	fs.IntVar(&c.ReadPercent, "read-percent", 50, "Percentage of transactions that read.")
}

func (c *Config) watchFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.Watchers, "watchers", 100, "Number of watchers.")
	fs.IntVar(&c.Streams, "streams", 1, "Streams that the watchers are spread over, each with a connection of its own.")
	fs.IntVar(&c.WatchedKeys, "watched-keys", 1, "Keys that are written; each watcher watches one.")
}

func (c *Config) lagFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.Behind, "behind", 100_000, "Revisions that the watcher is behind.")
}

func (c *Config) leaseFlags(fs *pflag.FlagSet) {
	fs.IntVar(&c.Leases, "leases", 1000, "Number of leases.")
}

func (c *Config) ttlFlags(ttl int64) func(fs *pflag.FlagSet) {
	return func(fs *pflag.FlagSet) {
		fs.Int64Var(&c.TTLSeconds, "ttl", ttl, "Seconds that a lease lives.")
	}
}

// refused returns the error for an invalid value of a flag.
func refused(flag string, value any, allowed string) error {
	return fmt.Errorf("--%s=%v is not valid: %s is allowed", flag, value, allowed)
}

// Validate checks the values of all flags; those that a scenario does not have
// are zero.
func (c *Config) Validate() error {
	rangeSize := c.RangeSize
	if c.WholePrefix { // --range-size does not count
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
		{"behind", int64(c.Behind), 0, 1_000_000_000},
		{"leases", int64(c.Leases), 0, 10_000_000},
		{"ttl", c.TTLSeconds, 0, 9_000_000_000},
	} {
		if v.value < v.from || v.value > v.to {
			return refused(v.flag, v.value, fmt.Sprintf("%d to %d", v.from, v.to))
		}
	}
	if c.Client != ClientLean && c.Client != ClientGRPC {
		return refused("client", c.Client, ClientLean+" or "+ClientGRPC)
	}
	if c.Duration <= 0 {
		return refused("duration", c.Duration, "a time above 0")
	}
	if c.Timeout <= 0 {
		return refused("timeout", c.Timeout, "a time above 0")
	}
	if need := len(c.Prefix) + digits(c.KeySpace); c.KeySize < need {
		return refused("key-size", c.KeySize, fmt.Sprintf("%d to 65536, for --prefix=%s and --key-space=%d,", need, c.Prefix, c.KeySpace))
	}
	if c.Prefix == "" {
		return refused("prefix", `""`, "a text of one byte at least")
	}
	return c.readEndpoints()
}

// readEndpoints removes the schemes. One https endpoint turns on TLS for all.
func (c *Config) readEndpoints() error {
	var hosts []string
	for _, e := range c.Endpoints {
		scheme, host, found := strings.Cut(e, "://")
		switch {
		case !found:
			host = e
		case scheme == "https":
			c.Secure = true
		case scheme != "http":
			return refused("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		if !strings.Contains(host, ":") {
			return refused("endpoints", e, "host:port, http://host:port or https://host:port")
		}
		hosts = append(hosts, strings.TrimSuffix(host, "/"))
	}
	if len(hosts) == 0 {
		return refused("endpoints", `""`, "one endpoint at least")
	}
	c.Endpoints = hosts
	return nil
}

// tlsConfig is nil for connections without TLS.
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
