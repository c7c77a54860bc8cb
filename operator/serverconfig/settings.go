// Package serverconfig checks and encodes spec.server.config, the server flags that the operator passes through.
//
// The operator checks only what the server cannot know: which flags the operator owns, and which values would
// break its own clients. The server judges everything else, because the flags and their values depend on the
// members' version.
package serverconfig

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"metastore.io/metastore/api/v1alpha1"
)

// FileHeader precedes the settings in a member's config file, where they come last.
const FileHeader = "# spec.server.config\n"

// maxSizeBytes limits all settings together. The members' ConfigMap holds dozens of copies during a rollout.
const maxSizeBytes = 4096

var (
	flagNamePattern = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)
	// unquotedPattern matches booleans and numbers, which the server's config file accepts only without quotes.
	unquotedPattern = regexp.MustCompile(`^(true|false|[-+]?[0-9][0-9.eE+-]*)$`)
)

// Settings maps flag names to values.
type Settings map[string]string

// FromSpec returns the settings in a cluster's spec, without validating them.
func FromSpec(spec *v1alpha1.MetaStoreClusterSpec) Settings {
	s := Settings{}
	if spec.Server != nil {
		for name, value := range spec.Server.Config {
			s[name] = string(value)
		}
	}
	return s
}

// Validate returns an error that names every setting that must not reach a member with this pod template.
func (s Settings) Validate(pod v1alpha1.PodSpecOverlay) error {
	var problems []string
	for _, name := range s.names() {
		if problem := cmp.Or(s.check(name), checkFiles(canonicalName(name), s[name], pod)); problem != "" {
			problems = append(problems, fmt.Sprintf("spec.server.config: %.64q %s", name, problem))
		}
	}
	if size := len(s.YAML()); size > maxSizeBytes {
		problems = append(problems,
			fmt.Sprintf("spec.server.config has %d bytes; at most %d are allowed", size, maxSizeBytes))
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, ". "))
}

// Args returns the settings as command-line flags.
func (s Settings) Args() (args []string) {
	for _, name := range s.names() {
		args = append(args, "--"+name+"="+s[name])
	}
	return args
}

// YAML returns the settings as the end of a config file, or "" if there are none.
func (s Settings) YAML() string {
	if len(s) == 0 {
		return ""
	}
	var out strings.Builder
	out.WriteString(FileHeader)
	for _, name := range s.names() {
		value := s[name]
		if !unquotedPattern.MatchString(value) {
			value = strconv.Quote(value)
		}
		fmt.Fprintf(&out, "%s: %s\n", name, value)
	}
	return out.String()
}

// JSON returns the settings as a JSON object.
func (s Settings) JSON() string {
	text, _ := json.Marshal(s) // encoding strings cannot fail
	return string(text)
}

// Hash identifies the settings together with the given context.
func (s Settings) Hash(context ...string) string {
	sum := sha256.Sum256([]byte(s.YAML() + strings.Join(context, "\n")))
	return hex.EncodeToString(sum[:8])
}

func (s Settings) names() []string { return slices.Sorted(maps.Keys(s)) }

// check returns a phrase that explains why a setting is not allowed, or "".
func (s Settings) check(name string) string {
	f := flagByName[canonicalName(name)]
	switch {
	case f.ownedAdvice != "":
		return "cannot be set; " + f.ownedAdvice
	case strings.HasPrefix(name, "-"):
		return "must be written without leading dashes"
	case !flagNamePattern.MatchString(name):
		return "is not a flag name; use lowercase words and hyphens, as in max-request-bytes"
	// The kubelet would expand variables in the command line, but not in the config file.
	case strings.ContainsFunc(s[name], func(r rune) bool { return r == '$' || !unicode.IsPrint(r) }):
		return "must have a value of one line, without $"
	case f.check != nil:
		return f.check(s[name], s)
	}
	return ""
}

// canonicalName returns the flag that a key refers to, even if it is spelled as on a command line, as an
// environment variable or as in an older etcd release.
func canonicalName(key string) string {
	name := strings.TrimLeft(strings.ReplaceAll(strings.ToLower(key), "_", "-"), "-")
	return strings.TrimPrefix(strings.TrimPrefix(name, "etcd-"), "experimental-")
}
