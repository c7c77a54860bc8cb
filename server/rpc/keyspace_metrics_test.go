package rpc

import (
	"fmt"
	"testing"
)

// Of thousands of keyspaces, only the top-ranked ones get their own series.
func TestTopKeyspaces(t *testing.T) {
	var all []keyspaceUsage
	for i := range 3000 {
		all = append(all, keyspaceUsage{name: fmt.Sprint("quiet-", i), sizeBytes: 10, quotaBytes: 1000})
	}
	all = append(all, keyspaceUsage{name: "large", sizeBytes: 1 << 40, quotaBytes: -1},
		keyspaceUsage{name: "full", sizeBytes: 99, quotaBytes: 100},
		keyspaceUsage{name: "refused", sizeBytes: 1, quotaBytes: 1000, rejectedRequestCount: 1})
	named, found := selectTopKeyspaces(all), map[string]bool{}
	for _, u := range named {
		if found[u.name] {
			t.Errorf("%s comes twice", u.name)
		}
		found[u.name] = true
	}
	if !found["large"] || !found["full"] || !found["refused"] || len(named) > 3*topKeyspacesPerRanking {
		t.Errorf("%d keyspaces stand out: %v", len(named), found)
	}
	if n := len(selectTopKeyspaces(all[:2])); n != 2 {
		t.Errorf("of two keyspaces, %d are named", n)
	}
}
