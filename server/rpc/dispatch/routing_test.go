package dispatch

import (
	"testing"
)

func TestNamesOfKeyspaces(t *testing.T) {
	domain := New(Options{
		KeyspaceDomains: []string{"x.svc", "stores.test", "x.svc.cluster.local", "svc.cluster.local"},
	})
	for host, want := range map[string]string{
		"a.stores.test": "a", "a.stores.test:2379": "a", "A.Stores.Test": "a", "a.b.stores.test": "a.b", ".stores.test": "",
		"a.stores.test.": "a", "a.stores.test..": "a", "a.stores.test..:2379": "a", "a.stores.test:2379:": "a", "[a.stores.test]:2379": "a",
		"a.x.svc": "a", "a.x.svc.cluster.local": "a", "a.b.svc.cluster.local": "a.b",
	} {
		if name, in := domain.ParseKeyspaceHost(host); !in || name != want {
			t.Errorf("%s: %q, %v", host, name, in)
		}
	}
	for _, host := range []string{
		"", ".", "localhost:2379", "127.0.0.1:2379", "[::1]:2379", "::1", "stores.test", "astores.test", "a.stores.test.org", "a.svc",
	} {
		if name, in := domain.ParseKeyspaceHost(host); in {
			t.Errorf("%s: %q is inside the domain", host, name)
		}
	}
}
