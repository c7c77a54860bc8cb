package serverflags

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// ignoredFlag is an etcd flag that has no effect in MetaStore. defaultValue also determines the flag's type.
type ignoredFlag struct {
	defaultValue any
	reason       string
}

var ignoredFlags = map[string]ignoredFlag{
	"backend-batch-interval":            {time.Duration(0), "writes are batched based on the WAL fsync latency"},
	"backend-batch-limit":               {0, "writes are batched based on the WAL fsync latency"},
	"backend-bbolt-freelist-type":       {"", "MetaStore does not use bbolt"},
	"compaction-batch-limit":            {0, "compaction runs in small steps and yields to writes"},
	"compaction-sleep-interval":         {time.Duration(0), "compaction runs in small steps and yields to writes"},
	"discovery-fallback":                {"exit", "etcd supports only the default value of this flag"},
	"distributed-tracing-address":       {"localhost:4317", "tracing is not implemented"},
	"distributed-tracing-instance-id":   {"", "tracing is not implemented"},
	"distributed-tracing-sampling-rate": {0, "tracing is not implemented"},
	"distributed-tracing-service-name":  {"etcd", "tracing is not implemented"},
	"downgrade-check-time":              {5 * time.Second, "MetaStore does not periodically check the downgrade status"},
	"enable-distributed-tracing":        {false, "tracing is not implemented"},
	"logger":                            {"zap", "etcd supports only the default value of this flag"},
	"max-snapshots":                     {uint(5), "a snapshot is deleted as soon as the next one is durable"},
	"max-wals":                          {uint(5), "WAL segments are recycled as soon as they are no longer needed"},
	"memory-mlock":                      {false, "the database is not memory-mapped"},
	"raft-read-timeout":                 {5 * time.Second, "an unresponsive peer is detected after 3s"},
	"raft-write-timeout":                {5 * time.Second, "a peer that stops reading is disconnected after 5s"},
	"unsafe-no-fsync":                   {false, "writes are never acknowledged before they are durable"},
	"v2-deprecation":                    {"write-only", "there is no v2 store; etcd also ignores this flag"},
	"wal-dir":                           {"", "the WAL is always in the data directory, on the same disk as all other data"},
}

// deprecationWarningByFlag holds etcd's own warnings for deprecated flags.
var deprecationWarningByFlag = map[string]string{
	"max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
	"v2-deprecation": "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, " +
		"ignoring user input.",
}

// flagsIgnoredByEtcd lists the flags that etcd itself accepts and ignores.
var flagsIgnoredByEtcd = []string{
	"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer",
	"max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout", "retry-interval", "snapshot", "v", "vv",
	"test.coverprofile", "test.outputdir",
}

func registerIgnoredFlags(fs *pflag.FlagSet) {
	for _, name := range slices.Sorted(maps.Keys(ignoredFlags)) {
		f := ignoredFlags[name]
		usage := "Accepted for etcd compatibility, but has no effect: " + f.reason + "."
		switch v := f.defaultValue.(type) {
		case bool:
			fs.Bool(name, v, usage)
		case int:
			fs.Int(name, v, usage)
		case uint:
			fs.Uint(name, v, usage)
		case time.Duration:
			fs.Duration(name, v, usage)
		case string:
			fs.String(name, v, usage)
		default:
			panic(fmt.Sprintf("flag %s has unsupported type %T", name, v))
		}
	}
	for _, name := range flagsIgnoredByEtcd {
		fs.String(name, "", "")
		fs.Lookup(name).NoOptDefVal = "true"
		fs.Lookup(name).Hidden = true
	}
}

// ExplainIgnoredFlags returns a line for each flag without effect, with the reason.
func ExplainIgnoredFlags() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(ignoredFlags)) {
		fmt.Fprintf(&text, "  --%s: %s\n", name, ignoredFlags[name].reason)
	}
	return text.String()
}

// validateIgnoredFlags validates the etcd flags that MetaStore accepts but ignores, so that a value that etcd
// would reject is rejected here too.
func validateIgnoredFlags(fs *pflag.FlagSet) error {
	var errs []error
	for name, allowed := range map[string][]string{
		"logger":                      {"zap"},
		"discovery-fallback":          {"exit"},
		"backend-bbolt-freelist-type": {"map", "array", ""},
		"v2-deprecation":              {"write-only", "write-only-skip-check", "write-only-drop-data", "gone"},
	} {
		if v := fs.Lookup(name).Value.String(); !slices.Contains(allowed, v) {
			errs = append(errs, invalidFlagError(name, v,
				strings.Join(slices.DeleteFunc(allowed, func(s string) bool { return s == "" }), ", ")))
		}
	}
	const million = 1_000_000
	on, _ := fs.GetBool("enable-distributed-tracing")
	rate, err := fs.GetInt("distributed-tracing-sampling-rate")
	isValidRate := err == nil && rate >= 0 && rate <= million
	if on && !isValidRate {
		errs = append(errs, invalidFlagError("distributed-tracing-sampling-rate", rate, fmt.Sprintf("0 to %d", million)))
	}
	return errors.Join(errs...)
}

func invalidFlagError(flag string, value any, allowed string) error {
	return fmt.Errorf("--%s=%v is not valid: expected %s", flag, value, allowed)
}
