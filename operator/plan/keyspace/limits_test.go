package keyspace

import (
	"testing"

	"metastore.io/metastore/operator/member"
)

func TestClusterLimitsCapSettings(t *testing.T) {
	type settings = member.KeyspaceSettings
	const gib = 1 << 30
	most := Limits{QuotaBytes: gib, RequestsPerSecond: 500, Watchers: 100, MembersQuotaBytes: 8 * gib}
	for _, c := range []struct {
		name        string
		most        Limits
		asked, gets settings
		lowered     string
	}{
		{"no limits", Limits{}, settings{QuotaBytes: 9 * gib, Watchers: 1e6}, settings{QuotaBytes: 9 * gib, Watchers: 1e6}, ""},
		{"no limits, and nothing asked for", Limits{MembersQuotaBytes: 8 * gib}, settings{}, settings{}, ""},
		{
			"less than the limits", most,
			settings{QuotaBytes: gib / 2, RequestsPerSecond: 499, Watchers: 99, HistorySeconds: 9}, settings{QuotaBytes: gib / 2, RequestsPerSecond: 499, Watchers: 99, HistorySeconds: 9}, "",
		},
		{"the limits", most, settings{QuotaBytes: gib, RequestsPerSecond: 500, Watchers: 100}, settings{QuotaBytes: gib, RequestsPerSecond: 500, Watchers: 100}, ""},
		{
			"more than the limits", most,
			settings{QuotaBytes: 5 * gib, RequestsPerSecond: 9000, Watchers: 101}, settings{QuotaBytes: gib, RequestsPerSecond: 500, Watchers: 100},
			"quota 1Gi instead of 5Gi, requestsPerSecond 500 instead of 9000, watchers 100 instead of 101",
		},
		{"defaults above the limits", most, settings{}, settings{QuotaBytes: gib, RequestsPerSecond: 500, Watchers: 100}, ""},
		{"defaults below the limits", Limits{QuotaBytes: 2 * gib, RequestsPerSecond: 2000, Watchers: 10_000, MembersQuotaBytes: 8 * gib}, settings{}, settings{}, ""},
		{"a default quota that is not known", Limits{QuotaBytes: gib}, settings{}, settings{QuotaBytes: gib}, ""},
	} {
		gets, lowered := c.most.Apply(c.asked)
		if !gets.Equal(c.gets) || lowered != c.lowered {
			t.Errorf("%s: got %+v, %q", c.name, gets, lowered)
		}
	}
}
