package node

import (
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func TestNeedsAutoDefrag(t *testing.T) {
	for _, c := range []struct {
		name                     string
		total, used, quota, left int64
		want                     bool
	}{
		{name: "all is in use", total: 100, used: 100, quota: 100},
		{name: "little is unused", total: 90, used: 70, quota: 100},
		{name: "little is unused of a full store", total: 100, used: 88, quota: 100},
		{name: "the total nears the quota", total: 93, used: 80, quota: 100, want: true},
		{name: "much is unused", total: 100, used: 70, quota: 100, want: true},
		{name: "much, but that was no use the last time", total: 100, used: 70, quota: 100, left: 25},
		{name: "more has come since", total: 110, used: 70, quota: 100, left: 25, want: true},
		{name: "a second shrink, without growth", total: 60, used: 10, quota: 100, left: 25, want: true},
		{name: "the default quota", total: 1 << 30, used: 700 << 20},
		{name: "no quota", total: 3 << 30, used: 1 << 30, quota: -1, want: true},
	} {
		if got := needsAutoDefrag(engine.SpaceUsage{TotalBytes: c.total, UsedBytes: c.used}, c.quota, c.left); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestOverstatedSizeCausesDefragInsteadOfAlarm(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name                     string
		used, overstated, exempt int64
		isProtected              bool
		wantsUrgency, wantsAlarm bool
	}{
		{name: "far from the quota", used: 80, overstated: 20, exempt: 50, isProtected: true},
		{name: "possibly full", used: 101, overstated: 20, exempt: 50, isProtected: true, wantsUrgency: true},
		{name: "certainly full", used: 101, overstated: 1, exempt: 50, isProtected: true, wantsAlarm: true},
		{name: "a short volume", used: 101, overstated: 20, isProtected: true, wantsUrgency: true, wantsAlarm: true},
		{name: "no protection", used: 101, overstated: 20, exempt: 50, wantsUrgency: true, wantsAlarm: true},
	} {
		size := engine.SpaceUsage{
			TotalBytes:             110 * mib,
			UsedBytes:              c.used * mib,
			OverstatedBytes:        c.overstated * mib,
			QuotaExemptUnusedBytes: c.exempt * mib,
		}
		if got := isAutoDefragUrgent(size, 100*mib); got != c.wantsUrgency {
			t.Errorf("%s: urgency is %v", c.name, got)
		}
		if got := usageForAlarm(size, c.isProtected) >= 100*mib; got != c.wantsAlarm {
			t.Errorf("%s: the alarm is %v", c.name, got)
		}
	}
}
