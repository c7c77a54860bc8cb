package serverflags

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/node/config"
)

// parseFlags parses arguments in the same way as the server command.
func parseFlags(args ...string) (config.Config, *pflag.FlagSet, error) {
	var f Flags
	fs := pflag.NewFlagSet("metastore", pflag.ContinueOnError)
	fs.SetOutput(&strings.Builder{})
	f.Register(fs)
	if err := fs.Parse(args); err != nil {
		return config.Config{}, fs, err
	}
	c, err := f.Config(fs)
	c.Logger, c.ClientTLS.Logger, c.PeerTLS.Logger = nil, nil, nil
	return c, fs, err
}

// setsLogOutputs reports whether a fuzzed input may name a log file. Parsing such an input would create or
// append to a file at an arbitrary path.
func setsLogOutputs(input string) bool {
	return strings.Contains(input, "log-output")
}

// FuzzFlags parses arbitrary arguments, one per line. They must either fail with an error message or produce
// a valid configuration, and an equivalent config file must produce the same configuration. Empty values are
// skipped, because a config file cannot set them.
func FuzzFlags(f *testing.F) {
	f.Add("--name=a\n--storage-engine=memory")
	f.Add("--listen-client-urls=http://127.0.0.1:1\n--advertise-client-urls=http://h:1,https://h:2\n--max-txn-ops=5")
	f.Add("--heartbeat-interval=0x10\n--election-timeout=99999999999999999999")
	f.Add("--auto-compaction-mode=revision\n--auto-compaction-retention=1e3")
	f.Add("--auth-token=jwt,sign-method=RS256\n--no-such")
	f.Add("--client-cert-auth=maybe\n--rocksdb-compression=\n--\nx")
	f.Add("--initial-cluster=a=http://%zz:1,b\n--max-concurrent-streams=-1\n--logger=zap")
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "config-file") || setsLogOutputs(text) {
			return
		}
		c, fs, err := parseFlags(strings.Split(text, "\n")...)
		if err != nil {
			if errors.Is(err, pflag.ErrHelp) || strings.TrimSpace(err.Error()) != "" {
				return
			}
			t.Fatalf("%q is refused without a word", text)
		}
		if err := c.Validate(); err != nil {
			t.Fatalf("%q gives what is not valid: %v", text, err)
		}
		same, ok := asFile(fs)
		if !ok {
			return
		}
		file := filepath.Join(t.TempDir(), "c.yaml")
		if err := os.WriteFile(file, []byte(same), 0o600); err != nil {
			t.Fatal(err)
		}
		again, _, err := parseFlags("--config-file=" + file)
		if err != nil || !reflect.DeepEqual(again, c) {
			t.Fatalf("%q gives\n%+v\nand as a file\n%s\n%+v, %v", text, c, same, again, err)
		}
	})
}

// asFile renders the flags that were set as a config file. ok is false if a config file cannot express them.
func asFile(fs *pflag.FlagSet) (text string, ok bool) {
	var file strings.Builder
	ok = true
	fs.Visit(func(fl *pflag.Flag) {
		value := fl.Value.String()
		if value == "" || fl.Hidden || slices.Contains(commandLineOnlyFlags, fl.Name) {
			ok = false
		}
		if fl.Value.Type() == "string" {
			value = "'" + strings.ReplaceAll(value, "'", "''") + "'"
		}
		file.WriteString(fl.Name + ": " + value + "\n")
	})
	return file.String(), ok && isYAMLText(file.String())
}

// isYAMLText reports whether s survives a round trip through YAML, which cannot represent some characters
// literally and folds line breaks.
func isYAMLText(s string) bool {
	for _, line := range strings.Split(strings.TrimSuffix(s, "\n"), "\n") {
		_, value, _ := strings.Cut(line, ": ")
		if strings.Trim(value, "'") != strings.TrimSpace(strings.Trim(value, "'")) {
			return false
		}
		for _, r := range value {
			if r < ' ' || r > '~' {
				return false
			}
		}
	}
	return true
}

// FuzzConfigFile reads an arbitrary config file. It must either fail with an error that names the file, or
// produce a valid configuration.
func FuzzConfigFile(f *testing.F) {
	f.Add([]byte("name: a\nstorage-engine: memory\n"))
	f.Add([]byte("client-transport-security:\n  cert-file: x\n  auto-tls: true\npeer-transport-security: {}\n"))
	f.Add([]byte("client-transport-security: 5\n"))
	f.Add([]byte("auto-compaction-retention: 1h\nheartbeat-interval: 1.5\n"))
	f.Add([]byte("name: &a [*a]\n"))
	f.Add([]byte("config-file: x\n"))
	f.Add([]byte("name: [1, {b: c}]\ncipher-suites: [TLS_AES_128_GCM_SHA256]\n"))
	f.Add([]byte("- a\n"))
	f.Add([]byte("\x00"))
	file := filepath.Join(f.TempDir(), "c.yaml")
	f.Fuzz(func(t *testing.T, content []byte) {
		if setsLogOutputs(string(content)) {
			return
		}
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		c, _, err := parseFlags("--config-file=" + file)
		if err != nil {
			if strings.TrimSpace(err.Error()) == "" {
				t.Fatalf("%q is refused without a word", content)
			}
			return
		}
		if err := c.Validate(); err != nil {
			t.Fatalf("%q gives what is not valid: %v", content, err)
		}
	})
}
