package resources

import (
	"fmt"
	"reflect"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
)

func TestGoldenKeyspaces(t *testing.T) {
	b := builder(t, full())
	all := []any{b.KeyspacesService()}
	for _, s := range b.KeyspaceEndpointSlices(nil, []string{"blue", "amber"}, []string{"10.96.0.1", "fd00::1"}) {
		all = append(all, s)
	}
	golden(t, "keyspaces.yaml", all...)
}

func slicesOf(b Builder, existing []discoveryv1.EndpointSlice, keyspaces []string, addresses ...string) []discoveryv1.EndpointSlice {
	var out []discoveryv1.EndpointSlice
	for _, s := range b.KeyspaceEndpointSlices(existing, keyspaces, addresses) {
		out = append(out, *s)
	}
	return out
}

func TestKeyspacesStayInTheirSlices(t *testing.T) {
	b := builder(t, full())
	var keyspaces []string
	for i := range 1000 {
		keyspaces = append(keyspaces, fmt.Sprintf("k%04d", i))
	}
	const address = "10.96.0.1"
	before := slicesOf(b, nil, keyspaces, address)
	endpoints := 0
	for _, s := range before {
		endpoints += len(s.Endpoints)
		if len(s.Endpoints) > 1000 {
			t.Errorf("%s has %d endpoints; Kubernetes allows 1000", s.Name, len(s.Endpoints))
		}
	}
	if endpoints != 1000 {
		t.Errorf("1000 keyspaces have %d endpoints", endpoints)
	}
	differing := func(after []discoveryv1.EndpointSlice) int {
		was, n := map[string]discoveryv1.EndpointSlice{}, 0
		for _, s := range before {
			was[s.Name] = s
		}
		for _, s := range after {
			if !reflect.DeepEqual(was[s.Name], s) {
				n++
			}
			delete(was, s.Name)
		}
		return n + len(was)
	}
	for name, after := range map[string][]string{
		"the same": keyspaces, "a new first one": append([]string{"a"}, keyspaces...), "without the first": keyspaces[1:],
		"another instead of the first": append([]string{"z"}, keyspaces[1:]...),
	} {
		want := 1
		if name == "the same" {
			want = 0
		}
		if n := differing(slicesOf(b, before, after, address)); n != want {
			t.Errorf("%s: %d slices differ, want %d", name, n, want)
		}
	}
	if after := slicesOf(b, before, keyspaces[950:], address); len(after) != 1 || after[0].Name != before[9].Name {
		t.Errorf("%d slices are left for the last 50 keyspaces", len(after))
	}
	if after := slicesOf(b, before, keyspaces); len(after) > 0 {
		t.Errorf("without an address, there are %d slices", len(after))
	}
}
