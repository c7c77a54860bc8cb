package serverflags

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/pkg/v3/netutil"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/sys/disk"
)

// Flags holds the values of a member's flags: etcd's flags, under the same names, and MetaStore's own. See
// the package documentation for the precedence of flags, environment variables and the config file.
type Flags struct {
	configFile string
	logOptions logging.Options
	cfg        config.Config

	// These fields hold flag values as unparsed strings, which parseRawValues converts.
	listenClientURLs, listenClientHTTPURLs, advertiseClientURLs, listenPeerURLs, advertisePeerURLs, listenMetricsURLs string
	corsOrigins, hostWhitelist, cipherSuites                                                                          string
	allowedClientHostnames, allowedClientCNs, allowedPeerHostnames, allowedPeerCNs                                    string
	discoveryEndpoints                                                                                                string
	featureGates, rocksDBCompression                                                                                  string

	// legacyFeatureGates holds the feature gates that a config file sets through their former experimental-* keys.
	legacyFeatureGates []string

	// deferredLogMessages holds messages to be logged once the logger exists.
	deferredLogMessages []deferredLogMessage
}

// deferredLogMessage is a log message produced before the logger exists.
type deferredLogMessage struct {
	level   slog.Level
	message string
	attrs   []any
}

func (f *Flags) queueLogMessage(level slog.Level, text string, attrs ...any) {
	f.deferredLogMessages = append(f.deferredLogMessages, deferredLogMessage{level, text, attrs})
}

// Config returns the member's validated configuration, and opens its log. fs must be the parsed flag set that
// was passed to Register.
func (f *Flags) Config(fs *pflag.FlagSet) (config.Config, error) {
	f, fs, err := f.mergeConfigSources(fs)
	if err != nil {
		return config.Config{}, err
	}
	return f.buildConfig(fs)
}

// ParseWithoutValidation returns the settings that a member with this command line has, given the current
// environment. Unlike Flags.Config, it opens no log and neither completes nor validates the configuration.
func ParseWithoutValidation(args []string) (config.Config, error) {
	var parsed Flags
	fs := pflag.NewFlagSet("metastore", pflag.ContinueOnError)
	parsed.Register(fs)
	if err := fs.Parse(NormalizeDashes(fs, args)); err != nil {
		return config.Config{}, err
	}
	f, _, err := parsed.mergeConfigSources(fs)
	if err != nil {
		return config.Config{}, err
	}
	c := f.cfg
	err = f.parseRawValues(&c)
	return c, err
}

// mergeConfigSources merges flags, environment variables and the config file. If there is a config file, the result
// is a new Flags and flag set.
func (f *Flags) mergeConfigSources(fs *pflag.FlagSet) (*Flags, *pflag.FlagSet, error) {
	file := f.configFile
	if file == "" {
		file = os.Getenv(envVarName("config-file"))
	}
	if file == "" {
		if err := f.readEnvironment(fs); err != nil {
			return nil, nil, err
		}
		if fs.Changed("listen-client-urls") && !fs.Changed("advertise-client-urls") {
			return nil, nil, errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
		}
		return f, fs, nil
	}
	fromFile := &Flags{}
	all := pflag.NewFlagSet("file", pflag.ContinueOnError)
	fromFile.Register(all)
	if err := errors.Join(f.readEnvironmentForFlags(fs, isMetaStoreFlag), copyMetaStoreFlags(fs, all)); err != nil {
		return nil, nil, err
	}
	if err := fromFile.readConfigFile(all, file); err != nil {
		return nil, nil, err
	}
	fromFile.queueLogMessage(slog.LevelInfo, "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided", "path", file)
	if names := flagsOverriddenByConfigFile(fs); len(names) > 0 {
		fromFile.queueLogMessage(slog.LevelWarn, "these flags are ignored because a config file is used; move them into the file", "flags", names, "path", file)
	}
	return fromFile, all, nil
}

// isMetaStoreFlag reports whether a flag is specific to MetaStore. Unlike etcd's flags, these flags still
// apply when a config file is used, because a config file written for etcd does not contain them.
func isMetaStoreFlag(name string) bool {
	return slices.Contains(metaStoreFlags, name) || strings.HasPrefix(name, rocksDBFlagPrefix)
}

// rocksDBFlagPrefix is the prefix of all RocksDB flags.
const rocksDBFlagPrefix = "rocksdb-"

var metaStoreFlags = []string{
	StorageEngineFlag, "admin-trusted-ca-file", "default-keyspace-hosts", "force-new-cluster-once", "keyspace-domain",
	"raft-groups", "reject-unknown-hosts", rocksDBFlagPrefix,
}

// flagsOverriddenByConfigFile returns the flags on the command line that a config file overrides.
func flagsOverriddenByConfigFile(fs *pflag.FlagSet) (names []string) {
	fs.Visit(func(fl *pflag.Flag) {
		if !isMetaStoreFlag(fl.Name) && fl.Name != "config-file" {
			names = append(names, "--"+fl.Name)
		}
	})
	return names
}

func copyMetaStoreFlags(from, to *pflag.FlagSet) error {
	var errs []error
	from.Visit(func(fl *pflag.Flag) {
		if isMetaStoreFlag(fl.Name) {
			errs = append(errs, to.Set(fl.Name, fl.Value.String()))
		}
	})
	return errors.Join(errs...)
}

// buildConfig creates the configuration from the merged flag values.
func (f *Flags) buildConfig(fs *pflag.FlagSet) (config.Config, error) {
	c := f.cfg
	logs, err := logging.New(f.logOptions)
	if err != nil {
		return c, err
	}
	c.Logger, c.ClientTLS.Logger, c.PeerTLS.Logger = logs.Slog, logs.Zap, logs.Zap
	c.EnableDebug = f.logOptions.Level == "debug"
	for _, n := range f.deferredLogMessages {
		c.Logger.Log(context.Background(), n.level, n.message, n.attrs...)
	}
	if c.DataDir == "" {
		if c.DataDir, err = datadir.DefaultPath(disk.OS(), c.Name); err != nil {
			return c, err
		}
		c.Logger.Warn("'data-dir' was empty; using default", "data-dir", c.DataDir)
	}
	if c.WatchProgressInterval == 0 { // as in etcd, 0 means the default
		c.WatchProgressInterval = config.Default().WatchProgressInterval
	}
	c.IsClusterTokenExplicit = fs.Changed("initial-cluster-token")
	c.UsesOnlyEtcdCompatibleSettings = true
	fs.Visit(func(fl *pflag.Flag) {
		c.UsesOnlyEtcdCompatibleSettings = c.UsesOnlyEtcdCompatibleSettings && !isMetaStoreFlag(fl.Name)
	})
	if err := errors.Join(f.parseRawValues(&c), validateIgnoredFlags(fs)); err != nil {
		return c, err
	}
	f.advertiseDefaultHost(&c, fs)
	logIgnoredFlags(&c, fs)
	WarnIfFallingBackToMemoryEngine(c.Logger, fs)
	return c, c.Validate()
}

func (f *Flags) parseRawValues(c *config.Config) error {
	var errs []error
	for _, l := range []struct {
		flag, list string
		into       *[]url.URL
	}{
		{"listen-client-urls", f.listenClientURLs, &c.ListenClientURLs},
		{"listen-client-http-urls", f.listenClientHTTPURLs, &c.ListenClientHTTPURLs},
		{"advertise-client-urls", f.advertiseClientURLs, &c.AdvertiseClientURLs},
		{"listen-peer-urls", f.listenPeerURLs, &c.ListenPeerURLs},
		{"initial-advertise-peer-urls", f.advertisePeerURLs, &c.AdvertisePeerURLs},
		{"listen-metrics-urls", f.listenMetricsURLs, &c.ListenMetricsURLs},
	} {
		urls, err := config.ParseURLs(l.flag, l.list)
		*l.into = urls
		errs = append(errs, err)
	}
	for _, l := range []struct {
		flag, list string
		into       *[]string
	}{
		{"host-whitelist", f.hostWhitelist, &c.HostWhitelist},
		{"cipher-suites", f.cipherSuites, &c.CipherSuites},
		{"client-cert-allowed-hostname", f.allowedClientHostnames, &c.ClientTLS.AllowedHostnames},
		{allowedClientCNsFlag, f.allowedClientCNs, &c.ClientTLS.AllowedCNs},
		{"peer-cert-allowed-hostname", f.allowedPeerHostnames, &c.PeerTLS.AllowedHostnames},
		{"peer-cert-allowed-cn", f.allowedPeerCNs, &c.PeerTLS.AllowedCNs},
	} {
		if *l.into = splitList(l.list); len(*l.into) == 0 && l.list != "" { // reject a value such as ",": an empty allowlist would allow everyone
			errs = append(errs, invalidFlagError(l.flag, l.list, "a list with at least one name"))
		}
	}
	c.Discovery.ClientConfig.Endpoints = splitList(f.discoveryEndpoints)
	c.RocksDBOptions.Compression = rocksdb.Compression(f.rocksDBCompression)
	if err := c.FeatureGates.Set(strings.Join(append(f.legacyFeatureGates, splitList(f.featureGates)...), ",")); err != nil {
		errs = append(errs, fmt.Errorf("--feature-gates=%s is not valid: %w; expected NAME=true|false pairs for these gates: %s",
			f.featureGates, err, strings.Join(c.FeatureGates.KnownFeatures(), ", ")))
	}
	origins, err := parseCORSOrigins(f.corsOrigins)
	c.CORSOrigins = origins
	return errors.Join(append(errs, err)...)
}

// splitList splits a comma-separated list and drops empty elements.
func splitList(list string) (parts []string) {
	for _, part := range strings.Split(list, ",") {
		if part = strings.TrimSpace(part); part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}

// parseCORSOrigins parses the value of --cors: a list of URLs, or "*".
func parseCORSOrigins(list string) ([]string, error) {
	if list == "" || list == "*" {
		return splitList(list), nil
	}
	urls, err := types.NewURLs(splitList(list))
	if err != nil {
		return nil, fmt.Errorf("--cors=%s is not valid: %w; expected * or URLs with a scheme, host and port", list, err)
	}
	return slices.Compact(urls.StringSlice()), nil
}

// advertiseDefaultHost advertises the host's default address if the member listens on 0.0.0.0 and no advertise URL
// was specified, as etcd does.
func (f *Flags) advertiseDefaultHost(c *config.Config, fs *pflag.FlagSet) {
	for _, l := range []struct {
		flag      string
		listen    []url.URL
		advertise *[]url.URL
	}{
		{"initial-advertise-peer-urls", c.ListenPeerURLs, &c.AdvertisePeerURLs},
		{"advertise-client-urls", c.ListenClientURLs, &c.AdvertiseClientURLs},
	} {
		if fs.Changed(l.flag) || len(l.listen) == 0 || l.listen[0].Hostname() != "0.0.0.0" {
			continue
		}
		host, err := netutil.GetDefaultHost()
		if err != nil {
			c.Logger.Info("failed to detect default host", "error", err)
			return
		}
		u := (*l.advertise)[0]
		u.Host = host + ":" + l.listen[0].Port()
		*l.advertise = []url.URL{u}
		c.Logger.Info("detected default host for advertise", "host", host, "flag", l.flag)
	}
}

// logIgnoredFlags warns about flags that were set but have no effect.
func logIgnoredFlags(c *config.Config, fs *pflag.FlagSet) {
	fs.Visit(func(fl *pflag.Flag) {
		if text, ok := deprecationWarningByFlag[fl.Name]; ok {
			c.Logger.Warn(text)
		} else if i, ok := ignoredFlags[fl.Name]; ok && fl.Value.String() != fl.DefValue {
			level := slog.LevelWarn
			if fl.Name == "wal-dir" { // log an error rather than a warning, because the user expects the WAL to be on a separate disk
				level = slog.LevelError
			}
			c.Logger.Log(context.Background(), level, "--"+fl.Name+" has no effect: "+i.reason, "flag", fl.Name, "value", fl.Value.String())
		} else if slices.Contains(flagsIgnoredByEtcd, fl.Name) {
			c.Logger.Warn("flag is no longer supported - ignoring", "flag-name", fl.Name)
		}
	})
}
