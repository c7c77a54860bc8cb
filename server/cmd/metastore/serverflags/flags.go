package serverflags

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"slices"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/pkg/v3/netutil"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/disk"
)

// Flags holds the values of a member's flags: etcd's flags, under the same names, and MetaStore's own. See
// the package documentation for the precedence of flags, environment variables and the config file.
type Flags struct {
	// StandsInForEtcd is set by the caller if the binary was started under etcd's name, which changes some defaults.
	StandsInForEtcd bool

	configFile string
	logOptions logging.Options
	cfg        config.Config

	// listParsers has one function for each list that parseLists converts.
	listParsers []func() error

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
	err = f.parseLists()
	return f.cfg, err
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
	fromFile := &Flags{StandsInForEtcd: f.StandsInForEtcd}
	all := pflag.NewFlagSet("file", pflag.ContinueOnError)
	fromFile.Register(all)
	if err := errors.Join(f.readEnvironmentForFlags(fs, isMetaStoreFlag), copyMetaStoreFlags(fs, all)); err != nil {
		return nil, nil, err
	}
	if err := fromFile.readConfigFile(all, file); err != nil {
		return nil, nil, err
	}
	fromFile.queueLogMessage(slog.LevelInfo,
		"loaded server configuration, other configuration command line flags and environment variables will be ignored if provided",
		"path", file)
	if names := flagsOverriddenByConfigFile(fs, all); len(names) > 0 {
		fromFile.queueLogMessage(slog.LevelWarn,
			"these flags are ignored because a config file is used; move them into the file", "flags", names, "path", file)
	}
	return fromFile, all, nil
}

// metaStoreAnnotation marks the flags that etcd does not have.
const metaStoreAnnotation = "metastore"

// isMetaStoreFlag reports whether a flag is specific to MetaStore. Unlike etcd's flags, these flags still
// apply when a config file is used, because a config file written for etcd does not contain them.
func isMetaStoreFlag(fl *pflag.Flag) bool { return hasAnnotation(fl, metaStoreAnnotation) }

func annotate(fl *pflag.Flag, key string) {
	if fl.Annotations == nil {
		fl.Annotations = map[string][]string{}
	}
	fl.Annotations[key] = nil
}

func hasAnnotation(fl *pflag.Flag, key string) bool {
	_, ok := fl.Annotations[key]
	return ok
}

// flagsOverriddenByConfigFile returns the flags on the command line that a config file overrides with
// another value.
func flagsOverriddenByConfigFile(fs, fromFile *pflag.FlagSet) (names []string) {
	fs.Visit(func(fl *pflag.Flag) {
		inFile := fromFile.Lookup(fl.Name)
		isRepeated := inFile != nil && inFile.Changed && inFile.Value.String() == fl.Value.String()
		if !isMetaStoreFlag(fl) && fl.Name != "config-file" && !isRepeated {
			names = append(names, "--"+fl.Name)
		}
	})
	return names
}

func copyMetaStoreFlags(from, to *pflag.FlagSet) error {
	var errs []error
	from.Visit(func(fl *pflag.Flag) {
		if isMetaStoreFlag(fl) {
			errs = append(errs, to.Set(fl.Name, fl.Value.String()))
		}
	})
	return errors.Join(errs...)
}

// buildConfig creates the configuration from the merged flag values.
func (f *Flags) buildConfig(fs *pflag.FlagSet) (config.Config, error) {
	listErr := f.parseLists()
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
	c.StandsInForEtcd = f.StandsInForEtcd
	c.EtcdWALDir = fs.Lookup("wal-dir").Value.String()
	if c.DataDir == "" {
		if c.DataDir, err = datadir.DefaultPath(disk.OS(), &c); err != nil {
			return c, err
		}
		c.Logger.Warn("'data-dir' was empty; using default", "data-dir", c.DataDir)
	}
	if c.WatchProgressInterval == 0 { // as in etcd, 0 means the default
		c.WatchProgressInterval = config.Default().WatchProgressInterval
	}
	c.IsClusterTokenExplicit = fs.Changed("initial-cluster-token")
	if !fs.Changed("adaptive-block-cache") {
		c.AdaptiveBlockCache = !fs.Changed("rocksdb-block-cache-bytes")
	}
	hasMetaStoreFlag := false
	fs.Visit(func(fl *pflag.Flag) { hasMetaStoreFlag = hasMetaStoreFlag || isMetaStoreFlag(fl) })
	c.WritesEtcdDBPlaceholder = c.StandsInForEtcd || !hasMetaStoreFlag
	if err := errors.Join(listErr, validateIgnoredFlags(fs)); err != nil {
		return c, err
	}
	f.advertiseDefaultHost(&c, fs)
	logIgnoredFlags(&c, fs)
	WarnIfFallingBackToMemoryEngine(c.Logger, fs)
	return c, c.Validate()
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
