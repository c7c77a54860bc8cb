package serverflags

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// obsoleteConfigFileKeys are config file keys of older etcd releases (v3.4 and later) that the current etcd release
// ignores.
var obsoleteConfigFileKeys = []string{
	"debug", "discovery", "discovery-proxy", "enable-v2", "experimental-enable-v2v3", "log-output", "log-package-levels",
	"proxy", "proxy-dial-timeout", "proxy-failure-wait", "proxy-read-timeout", "proxy-refresh-interval", "proxy-write-timeout",
}

// obsoleteValueByConfigKey maps a config file key to a value that older etcd releases accepted and the current one
// does not.
var obsoleteValueByConfigKey = map[string]string{"discovery-fallback": "proxy", "logger": "capnslog"}

// experimentalPrefix is the prefix of experimental flags in older etcd releases. Current etcd has either
// dropped the prefix from those flags or replaced them with feature gates.
const experimentalPrefix = "experimental-"

var featureGateByConfigKey = map[string]string{
	"experimental-compact-hash-check-enabled":        "CompactHashCheck",
	"experimental-enable-lease-checkpoint":           "LeaseCheckpoint",
	"experimental-enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"experimental-initial-corrupt-check":             "InitialCorruptCheck",
	"experimental-stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// readLegacyConfigFileKey handles a config file key from an older etcd release, and queues a warning about
// it. ok is false if the key is not such a legacy key.
func (f *Flags) readLegacyConfigFileKey(fs *pflag.FlagSet, key string, v *yaml.Node) (ok bool, err error) {
	if slices.Contains(obsoleteConfigFileKeys, key) {
		f.queueLogMessage(slog.LevelWarn, "key is no longer supported - ignoring", "key", key)
		return true, nil
	}
	if old := obsoleteValueByConfigKey[key]; old != "" && v.Value == old {
		f.queueLogMessage(slog.LevelWarn, "value is no longer supported - ignoring", "key", key, "value", old)
		return true, nil
	}
	if gate := featureGateByConfigKey[key]; gate != "" {
		var on bool
		if err := v.Decode(&on); err != nil {
			return true, invalidValueError(key, v, "true or false")
		}
		f.legacyFeatureGates = append(f.legacyFeatureGates, fmt.Sprintf("%s=%v", gate, on))
		f.queueLogMessage(slog.LevelWarn, "key has been replaced by a feature gate", "key", key, "feature-gate", gate)
		return true, nil
	}
	name, found := strings.CutPrefix(key, experimentalPrefix)
	if !found || fs.Lookup(name) == nil {
		return false, nil
	}
	f.queueLogMessage(slog.LevelWarn, "key has been renamed", "key", key, "name", name)
	return true, f.setFlagFromConfigFile(fs, key, name, v)
}

// removedFlagReplacements maps flags of older etcd releases to their replacement, as NAME or NAME=VALUE.
var removedFlagReplacements = map[string]string{
	"ca-file": "trusted-ca-file", "peer-ca-file": "peer-trusted-ca-file",
	"debug": "log-level=debug", "log-output": "log-outputs",
}

// replacementFlag returns the replacement for a flag of an older etcd release, as NAME or NAME=VALUE. It
// returns "" if the flag was removed without a replacement. ok is false if the flag never existed.
func replacementFlag(fs *pflag.FlagSet, name, value string) (replacement string, ok bool) {
	if gate := featureGateByConfigKey[name]; gate != "" {
		return fmt.Sprintf("feature-gates=%s=%s", gate, cmp.Or(value, "true")), true
	}
	if replacement := removedFlagReplacements[name]; replacement != "" {
		return replacement, true
	}
	if replacement, found := strings.CutPrefix(name, experimentalPrefix); found && fs.Lookup(replacement) != nil {
		return replacement, true
	}
	return "", slices.Contains(obsoleteConfigFileKeys, name)
}

// CheckRemovedFlags returns an error that lists all flags of older etcd releases in args, along with their
// replacements. They are reported together because an old command line often contains several.
func CheckRemovedFlags(fs *pflag.FlagSet, args []string) error {
	var problems []string
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if !strings.HasPrefix(args[i], "-") {
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if fl := fs.Lookup(name); fl != nil {
			if !hasValue && fl.NoOptDefVal == "" {
				i++ // skip the flag's value
			}
			continue
		}
		switch replacement, ok := replacementFlag(fs, name, value); {
		case ok && replacement != "":
			problems = append(problems, fmt.Sprintf("--%s is now --%s", name, replacement))
		case ok:
			problems = append(problems, fmt.Sprintf("--%s has been removed", name))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("unsupported flags from an older etcd release: %s", strings.Join(problems, ", "))
}
