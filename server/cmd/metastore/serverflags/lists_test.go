package serverflags

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// Existing config files may give these settings as YAML sequences.
func TestListFlagsAcceptYAMLSequences(t *testing.T) {
	want := []string{
		"advertise-client-urls", "cipher-suites", "client-cert-allowed-cn", "client-cert-allowed-hostname", "cors",
		"discovery-endpoints", "feature-gates", "host-whitelist", "initial-advertise-peer-urls", "initial-cluster",
		"listen-client-http-urls", "listen-client-urls", "listen-metrics-urls", "listen-peer-urls", "log-outputs",
		"peer-cert-allowed-cn", "peer-cert-allowed-hostname",
	}
	var sequence yaml.Node
	if err := sequence.Encode([]string{"a", "b"}); err != nil {
		t.Fatal(err)
	}
	_, fs := newFlags()
	fs.VisitAll(func(fl *pflag.Flag) {
		if text, _, ok := flagValueFromYAML(fl, &sequence); slices.Contains(want, fl.Name) && (!ok || text != "a,b") {
			t.Errorf("--%s: got %q, %v", fl.Name, text, ok)
		}
	})
}
