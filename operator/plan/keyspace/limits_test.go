package keyspace

import (
	"testing"

	"metastore.io/metastore/operator/member"
)

func TestClusterLimitsCapSettings(t *testing.T) {
	type settings = member.KeyspaceSettings
	const gib = 1 << 30
	most := Limits{MaxQuotaBytes: gib, MaxRequestsPerSecond: 500, MaxWatchers: 100, BackendQuotaBytes: 8 * gib}
	for _, c := range []struct {
		name        string
		most        Limits
		asked, gets settings
		lowered     string
	}{
		{"no limits", Limits{}, settings{QuotaBytes: 9 * gib, MaxWatchers: 1e6}, settings{QuotaBytes: 9 * gib, MaxWatchers: 1e6}, ""},
		{"no limits, and nothing asked for", Limits{BackendQuotaBytes: 8 * gib}, settings{}, settings{}, ""},
		{
			"less than the limits", most,
			settings{QuotaBytes: gib / 2, RequestsPerSecond: 499, MaxWatchers: 99, HistoryRetentionSeconds: 9},
			settings{QuotaBytes: gib / 2, RequestsPerSecond: 499, MaxWatchers: 99, HistoryRetentionSeconds: 9}, "",
		},
		{
			"the limits", most, settings{QuotaBytes: gib, RequestsPerSecond: 500, MaxWatchers: 100},
			settings{QuotaBytes: gib, RequestsPerSecond: 500, MaxWatchers: 100}, "",
		},
		{
			"more than the limits", most,
			settings{QuotaBytes: 5 * gib, RequestsPerSecond: 9000, MaxWatchers: 101},
			settings{QuotaBytes: gib, RequestsPerSecond: 500, MaxWatchers: 100},
			"quota 1Gi instead of 5Gi, requestsPerSecond 500 instead of 9000, watchers 100 instead of 101",
		},
		{"defaults above the limits", most, settings{}, settings{QuotaBytes: gib, RequestsPerSecond: 500, MaxWatchers: 100}, ""},
		{
			"defaults below the limits",
			Limits{MaxQuotaBytes: 2 * gib, MaxRequestsPerSecond: 2000, MaxWatchers: 10_000, BackendQuotaBytes: 8 * gib},
			settings{}, settings{}, "",
		},
		{"a default quota that is not known", Limits{MaxQuotaBytes: gib}, settings{}, settings{QuotaBytes: gib}, ""},
	} {
		gets, lowered := c.most.CapSettings(c.asked)
		if !gets.Equal(c.gets) || lowered != c.lowered {
			t.Errorf("%s: got %+v, %q", c.name, gets, lowered)
		}
	}
}
