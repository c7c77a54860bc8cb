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

// retiredKeys were in the config files of etcd's earlier releases, from v3.4 on; the
// present release ignores them.
var retiredKeys = []string{
	"debug", "discovery", "discovery-proxy", "enable-v2", "experimental-enable-v2v3", "log-output", "log-package-levels",
	"proxy", "proxy-dial-timeout", "proxy-failure-wait", "proxy-read-timeout", "proxy-refresh-interval", "proxy-write-timeout",
}

// retiredValues were allowed for keys that have only one valid value now.
var retiredValues = map[string]string{"discovery-fallback": "proxy", "logger": "capnslog"}

// experimental began the names of settings that now have the same name without it,
// or became a feature gate.
const experimental = "experimental-"

var gatesOfKeys = map[string]string{
	"experimental-compact-hash-check-enabled":        "CompactHashCheck",
	"experimental-enable-lease-checkpoint":           "LeaseCheckpoint",
	"experimental-enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"experimental-initial-corrupt-check":             "InitialCorruptCheck",
	"experimental-stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// readOldKey takes a key of an earlier release, and warns; ok is false for any other.
func (f *Flags) readOldKey(fs *pflag.FlagSet, key string, v *yaml.Node) (ok bool, err error) {
	if slices.Contains(retiredKeys, key) {
		f.note(slog.LevelWarn, "key is no longer supported - ignoring", "key", key)
		return true, nil
	}
	if old := retiredValues[key]; old != "" && v.Value == old {
		f.note(slog.LevelWarn, "value is no longer supported - ignoring", "key", key, "value", old)
		return true, nil
	}
	if gate := gatesOfKeys[key]; gate != "" {
		var on bool
		if err := v.Decode(&on); err != nil {
			return true, badValue(key, v, "true or false")
		}
		f.oldGates = append(f.oldGates, fmt.Sprintf("%s=%v", gate, on))
		f.note(slog.LevelWarn, "key has become a feature gate", "key", key, "feature-gate", gate)
		return true, nil
	}
	name, found := strings.CutPrefix(key, experimental)
	if !found || fs.Lookup(name) == nil {
		return false, nil
	}
	f.note(slog.LevelWarn, "key has another name now", "key", key, "name", name)
	return true, f.setFromFile(fs, key, name, v)
}

// renamed are flags of earlier releases that have another name now, and perhaps a value.
var renamed = map[string]string{
	"ca-file": "trusted-ca-file", "peer-ca-file": "peer-trusted-ca-file",
	"debug": "log-level=debug", "log-output": "log-outputs",
}

// successor returns the present name of a flag of an earlier release, with its value if that
// has changed, too. It returns "" for a flag that has no meaning any more. ok is false if no
// release had a flag with this name.
func successor(fs *pflag.FlagSet, name, value string) (now string, ok bool) {
	if gate := gatesOfKeys[name]; gate != "" {
		return fmt.Sprintf("feature-gates=%s=%s", gate, cmp.Or(value, "true")), true
	}
	if now := renamed[name]; now != "" {
		return now, true
	}
	if now, found := strings.CutPrefix(name, experimental); found && fs.Lookup(now) != nil {
		return now, true
	}
	return "", slices.Contains(retiredKeys, name)
}

// checkEarlierFlags refuses the flags of earlier releases all at once, and names the
// present ones: a command line that was written for such a release often has several.
func CheckRemovedFlags(fs *pflag.FlagSet, args []string) error {
	var found []string
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if !strings.HasPrefix(args[i], "-") {
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if fl := fs.Lookup(name); fl != nil {
			if !hasValue && fl.NoOptDefVal == "" {
				i++ // the next argument is its value
			}
			continue
		}
		switch now, ok := successor(fs, name, value); {
		case ok && now != "":
			found = append(found, fmt.Sprintf("--%s is now --%s", name, now))
		case ok:
			found = append(found, fmt.Sprintf("--%s has no meaning any more", name))
		}
	}
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("flags of an earlier etcd: %s", strings.Join(found, ", "))
}
