package serverflags

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
)

// configFileSection is a nested mapping in etcd's config file. Each of its keys is either a flag or a
// subsection.
type configFileSection struct {
	flagNameByKey   map[string]string
	subsectionByKey map[string]configFileSection
}

var configFileSectionByKey = map[string]configFileSection{
	"client-transport-security": {flagNameByKey: map[string]string{
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"crl-file": "client-crl-file", "client-crl-file": "client-crl-file",
		"allowed-cn": allowedClientCNsFlag, "allowed-hostname": "client-cert-allowed-hostname",
		"skip-client-san-verification": clientSkipSANFlag,
	}},
	"peer-transport-security": {flagNameByKey: map[string]string{
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file",
		"client-key-file":  "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls",
		"crl-file": "peer-crl-file", "peer-crl-file": "peer-crl-file",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname",
		"skip-client-san-verification": "peer-skip-client-san-verification",
	}},
	"socket-options": {flagNameByKey: map[string]string{"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"}},
	"discovery-config": {
		flagNameByKey: map[string]string{"token": "discovery-token"},
		subsectionByKey: map[string]configFileSection{"client": {
			flagNameByKey: map[string]string{
				"endpoints": "discovery-endpoints", "dial-timeout": "discovery-dial-timeout",
				"request-timeout": "discovery-request-timeout",
				"keepalive-time":  "discovery-keepalive-time", "keepalive-timeout": "discovery-keepalive-timeout",
			},
			subsectionByKey: map[string]configFileSection{
				"secure": {flagNameByKey: map[string]string{
					"cert": "discovery-cert", "key": "discovery-key", "cacert": "discovery-cacert",
					"insecure-transport": "discovery-insecure-transport", "insecure-skip-tls-verify": "discovery-insecure-skip-tls-verify",
				}},
				"auth": {flagNameByKey: map[string]string{"username": "discovery-user", "password": "discovery-password"}},
			},
		}},
	},
}

// blankLinePattern matches whitespace-only lines, which the YAML parser can reject.
var blankLinePattern = regexp.MustCompile(`(?m)^[ \t]+\r?$`)

// readConfigFile sets the flag that corresponds to each key in the file. An empty value keeps the default.
func (f *Flags) readConfigFile(fs *pflag.FlagSet, name string) error {
	b, err := os.ReadFile(name)
	if err != nil {
		return fmt.Errorf("--config-file: %w", err)
	}
	b = blankLinePattern.ReplaceAll(b, nil)
	var file yaml.Node
	var keys map[string]yaml.Node
	err = yaml.Unmarshal(b, &file)
	if err == nil && !file.IsZero() {
		f.dropDuplicateKeys(&file)
		err = file.Decode(&keys)
	}
	if err != nil {
		return fmt.Errorf("--config-file=%s is not a valid YAML mapping: %w%s", name, err, locateSyntaxError(b))
	}
	top := configFileSection{subsectionByKey: configFileSectionByKey}
	if err := f.readConfigFileSection(fs, "", top, keys); err != nil {
		return fmt.Errorf("--config-file=%s: %w", name, err)
	}
	return nil
}

// dropDuplicateKeys lowercases all keys and keeps only the last of any duplicates, as etcd does.
func (f *Flags) dropDuplicateKeys(n *yaml.Node) {
	if n.Kind == yaml.MappingNode {
		last := map[string]int{}
		for i := 0; i+1 < len(n.Content); i += 2 {
			n.Content[i].Value = strings.ToLower(n.Content[i].Value)
			last[n.Content[i].Value] = i
		}
		var unique []*yaml.Node
		for i := 0; i+1 < len(n.Content); i += 2 {
			if key := n.Content[i]; last[key.Value] != i {
				f.queueLogMessage(slog.LevelWarn, "duplicate key in the config file - using the last value", "key",
					key.Value, "line", key.Line)
				continue
			}
			unique = append(unique, n.Content[i:i+2]...)
		}
		n.Content = unique
	}
	for _, child := range n.Content {
		f.dropDuplicateKeys(child)
	}
}

// locateSyntaxError finds the first top-level setting in a config file that is not valid YAML, and returns
// its key and line number as a suffix for an error message. The YAML parser omits the line number from many
// errors.
func locateSyntaxError(file []byte) string {
	var setting []byte
	first := 0
	lines := bytes.SplitAfter(file, []byte("\n"))
	if i := slices.IndexFunc(lines, func(l []byte) bool { return !utf8.Valid(l) }); i >= 0 {
		text, _, _ := bytes.Cut(bytes.TrimSpace(lines[i]), []byte(":"))
		return fmt.Sprintf(" (in %q, line %d: the file must be UTF-8 encoded)", text, i+1)
	}
	for i, l := range append(lines, []byte("end")) {
		// Indented lines, comments, list items and closing brackets continue the current setting.
		if startsSetting := len(l) > 0 && !bytes.ContainsAny(l[:1], " \t\r\n#]}-"); !startsSetting {
			setting = append(setting, l...)
			continue
		}
		if err := yaml.Unmarshal(setting, new(map[string]yaml.Node)); err != nil && first > 0 {
			key, _, _ := bytes.Cut(setting, []byte(":"))
			return fmt.Sprintf(" (in %q, line %d)", bytes.TrimSpace(key), first)
		}
		setting = slices.Clone(l)
		first = i + 1
	}
	return ""
}

func (f *Flags) readConfigFileSection(fs *pflag.FlagSet, path string, s configFileSection, keys map[string]yaml.Node) error {
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		value := keys[key]
		inner, nested := s.subsectionByKey[key]
		switch {
		case nested:
			var nestedKeys map[string]yaml.Node
			if err := value.Decode(&nestedKeys); err != nil {
				errs = append(errs, invalidValueError(path+key, &value, "a section with nested keys"))
				continue
			}
			errs = append(errs, f.readConfigFileSection(fs, path+key+".", inner, nestedKeys))
		case path == "":
			isLegacy, err := f.readLegacyConfigFileKey(fs, key, &value)
			if !isLegacy {
				err = f.setFlagFromConfigFile(fs, key, key, &value)
			}
			errs = append(errs, err)
		default:
			errs = append(errs, f.setFlagFromConfigFile(fs, path+key, s.flagNameByKey[key], &value))
		}
	}
	return errors.Join(errs...)
}

// setFlagFromConfigFile sets a flag from a YAML value of a matching type. As in etcd, an unknown key is ignored.
func (f *Flags) setFlagFromConfigFile(fs *pflag.FlagSet, key, flag string, v *yaml.Node) error {
	fl := fs.Lookup(flag)
	if fl == nil || fl.Hidden || slices.Contains(commandLineOnlyFlags, flag) {
		if resemblesMetaStoreFlag(fs, key) {
			// The key looks like a misspelled MetaStore setting, which no etcd config file would contain, so
			// reject it.
			return fmt.Errorf("line %d: unknown setting %q; see metastore --help for the available settings", v.Line, key)
		}
		f.queueLogMessage(slog.LevelWarn,
			"unknown key in the config file - ignoring; see metastore --help for the available settings", "key", key, "line", v.Line)
		return nil
	}
	text, allowed, ok := flagValueFromYAML(fl, v)
	if !ok {
		plain := yaml.Node{Kind: v.Kind, Value: v.Value}
		if _, _, fits := flagValueFromYAML(fl, &plain); fits && isQuoted(v) {
			allowed += ", without quotes"
		}
		return invalidValueError(key, v, allowed)
	}
	if text == "" {
		return nil
	}
	if err := fs.Set(flag, text); err != nil {
		return fmt.Errorf("%w (%w)", invalidValueError(key, v, allowed), err)
	}
	return nil
}

// resemblesMetaStoreFlag reports whether a key starts with the same four letters as one of MetaStore's own flags.
func resemblesMetaStoreFlag(fs *pflag.FlagSet, key string) (found bool) {
	fs.VisitAll(func(fl *pflag.Flag) {
		if isMetaStoreFlag(fl) && strings.HasPrefix(fl.Name, key[:min(len(key), 4)]) {
			found = true
		}
	})
	return found
}

// flagValueFromYAML converts a YAML value to a flag value. If the value has the wrong type, ok is false and allowed
// describes the expected type.
func flagValueFromYAML(fl *pflag.Flag, v *yaml.Node) (text, allowed string, ok bool) {
	if v.Kind == yaml.AliasNode {
		v = v.Alias
	}
	isEmpty := v.Tag == "!!null" || v.Value == ""
	if v.Kind == yaml.ScalarNode && isEmpty {
		return "", "", true
	}
	isWholeFloat := v.ShortTag() == "!!float" && expandScientificNotation(v.Value) != v.Value
	isInteger := v.ShortTag() == "!!int" || isWholeFloat
	if cliflag.IsSize(fl) && !isInteger {
		return v.Value, cliflag.SizeSyntax, cliflag.HasUnit(v.Value)
	}
	switch fl.Value.Type() {
	case "bool":
		var b bool
		err := v.Decode(&b)
		return strconv.FormatBool(b), "true or false", err == nil
	case "int", "int64":
		var n int64
		err := v.Decode(&n)
		return strconv.FormatInt(n, 10), "an integer", err == nil && isInteger
	case "uint", "uint32", "uint64":
		var n uint64
		err := v.Decode(&n)
		return strconv.FormatUint(n, 10), "a non-negative integer", err == nil && isInteger
	case "duration":
		if isInteger { // etcd's config files give durations in nanoseconds
			var n int64
			err := v.Decode(&n)
			return time.Duration(n).String(), "an integer number of nanoseconds or a duration such as 10s", err == nil
		}
		d, err := time.ParseDuration(v.Value)
		return d.String(), "an integer number of nanoseconds or a duration such as 10s", err == nil
	}
	if v.Kind == yaml.SequenceNode && hasAnnotation(fl, listAnnotation) {
		var list []string
		err := v.Decode(&list)
		text = strings.Join(list, ",")
		hasOnlyBlanks := len(list) > 0 && len(splitList(text)) == 0
		return text, "a list of strings", err == nil && !hasOnlyBlanks
	}
	return v.Value, "a string", v.Kind == yaml.ScalarNode
}

func isQuoted(v *yaml.Node) bool {
	return v.Kind == yaml.ScalarNode && v.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0
}

func invalidValueError(key string, v *yaml.Node, allowed string) error {
	text := v.Value
	if isQuoted(v) {
		text = strconv.Quote(text)
	}
	if v.Kind != yaml.ScalarNode {
		if b, err := yaml.Marshal(v); err == nil {
			text = strings.Join(strings.Fields(string(b)), " ")
		}
	}
	return fmt.Errorf("line %d: %s: %s is not valid: expected %s", v.Line, key, text, allowed)
}
