package serverflags

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
)

// readFile returns the config from a file, and the keys named in warnings.
func readFile(t *testing.T, text string) (c config.Config, warned []string, err error) {
	t.Helper()
	dir := t.TempDir()
	file, log := filepath.Join(dir, "etcd.yml"), filepath.Join(dir, "log")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "LOG", log)), 0o600); err != nil {
		t.Fatal(err)
	}
	f, fs := newFlags()
	if err := fs.Parse([]string{"--config-file=" + file}); err != nil {
		t.Fatal(err)
	}
	c, err = f.Config(fs)
	logging.Sync()
	lines, _ := os.ReadFile(log) // a rejected config file creates no log
	for l := range strings.Lines(string(lines)) {
		var fields struct{ Level, Key, Flag string }
		if err := json.Unmarshal([]byte(l), &fields); err != nil {
			t.Errorf("%v in %s", err, l)
		}
		if fields.Level == "warn" || fields.Level == "error" {
			warned = append(warned, fields.Key+fields.Flag)
		}
	}
	return c, warned, err
}

// The sample config files of older etcd releases are accepted. Obsolete keys produce warnings, and the others
// take effect.
func TestConfigFilesOfEarlierReleases(t *testing.T) {
	c, warned, err := readFile(t, `
name: old
data-dir: /data
wal-dir: /wal
cors:
debug: false
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
enable-v2: true
logger: capnslog
log-outputs: [LOG]
log-package-levels:
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
snapshot-count: 10000
quota-backend-bytes: 0
client-transport-security:
  cert-file:
  client-cert-auth: false
experimental-corrupt-check-time: 60000000000
experimental-initial-corrupt-check: true
experimental-enable-lease-checkpoint: false
feature-gates: CompactHashCheck=true
`)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{
		"wal-dir", "debug", "discovery", "discovery-fallback", "discovery-proxy", "enable-v2", "logger", "log-package-levels",
		"proxy", "proxy-failure-wait", "proxy-refresh-interval", "proxy-dial-timeout", "proxy-write-timeout", "proxy-read-timeout",
		"experimental-corrupt-check-time", "experimental-initial-corrupt-check", "experimental-enable-lease-checkpoint",
	} {
		if !slices.Contains(warned, key) {
			t.Errorf("no warning names %s", key)
		}
	}
	for _, key := range []string{"name", "cors", "snapshot-count", "discovery-srv", "feature-gates"} {
		if slices.Contains(warned, key) {
			t.Errorf("a warning names %s", key)
		}
	}
	if c.Name != "old" || c.CorruptCheckInterval.Minutes() != 1 ||
		!c.FeatureGates.Enabled(config.InitialCorruptCheck) || !c.FeatureGates.Enabled(config.CompactHashCheck) {
		t.Errorf("the rest does not count: %+v", c)
	}
}

// Config files are accepted in the variations that editors, Windows and users produce.
func TestConfigFileFormattingVariants(t *testing.T) {
	const plain = "name: m0\nlog-outputs: [LOG]\npre-vote: false\ncipher-suites: " +
		"[TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]\npeer-transport-security:\n  auto-tls: true\n"
	for what, text := range map[string]string{
		"plain":           plain,
		"byte-order mark": "\ufeff" + plain,
		"Windows":         "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
		"tabs at the end": strings.ReplaceAll(plain, "\n", "\t\n"),
		"spaces":          strings.ReplaceAll(plain, "\n", "  \n"),
		"trailing commas": strings.ReplaceAll(plain, "]", ", ]"),
		"lists in lines":  strings.ReplaceAll(strings.ReplaceAll(plain, "[", "[\n  "), "]", ",\n]"),
		"tabs for blanks": strings.ReplaceAll(plain, ": ", ":\t"),
		"empty lines":     strings.ReplaceAll(plain, "\n", "\n\t\n"),
		"comments":        strings.ReplaceAll(plain, "\n", " # as it was\n# so\n"),
		"no end of line":  strings.TrimSuffix(plain, "\n"),
		"a document":      "---\n" + plain + "...\n",
	} {
		c, _, err := readFile(t, text)
		if err != nil || c.Name != "m0" || c.PreVote || len(c.CipherSuites) != 1 || !c.PeerAutoTLS {
			t.Errorf("%s: name %q, pre-vote %v, suites %q, auto TLS %v, %v", what, c.Name, c.PreVote, c.CipherSuites, c.PeerAutoTLS, err)
		}
	}
	for text, key := range map[string]string{
		"name: a\ncipher-suites: [A,, B]\npre-vote: true\n":                    `"cipher-suites", line 2`,
		"name: a\nlog-level: 'info\npre-vote: true\n":                          `"log-level", line 2`,
		"# \ufeff\nname: caf\xe9\n":                                            `"name", line 2: the file must be UTF-8 encoded`,
		"# caf\xe9\nname: a\n":                                                 `line 1: the file must be UTF-8 encoded`,
		"name: a\npeer-transport-security:\n\tauto-tls: true\npre-vote: yes\n": `"peer-transport-security", line 2`,
	} {
		if _, _, err := readFile(t, text); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%q: %v, want %s", text, err, key)
		}
	}
}
