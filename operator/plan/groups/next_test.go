package groups

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// busy returns a three-member cluster whose only leader is overloaded.
func busy(change ...func(*State)) State {
	w := State{Now: noon, MaxGroups: 3, VoterCount: 3, FreeBytes: 1000, Load: &LoadMeasurement{
		MeasuredAt: noon, UpgradeFinished: true, MinCPUUtilization: 0.2,
		Groups: []GroupLoad{{ID: 1, LeaderCPUsUsed: 0.15, LeaderCPUUtilization: 0.9, DefaultKeyspaceWriteRate: 10}},
		Keyspaces: []KeyspaceLoad{
			{Name: "a", GroupID: 1, WritesPerSecond: 600, SizeBytes: 10}, {Name: "b", GroupID: 1, WritesPerSecond: 500, SizeBytes: 10},
			{Name: "c", GroupID: 1, WritesPerSecond: 100, SizeBytes: 10},
		},
	}}
	for _, fn := range change {
		fn(&w)
	}
	return w
}

func withSecondGroup(w *State) {
	w.Load.Groups = append(w.Load.Groups, GroupLoad{ID: 2, LeaderCPUUtilization: 0.2})
}

// readHeavy makes the leader use more CPU than its writes account for.
func readHeavy(w *State) { w.Load.Groups[0].LeaderCPUsUsed = 1.8 }

func TestNext(t *testing.T) {
	after := func(d time.Duration) func(*State) {
		return func(w *State) { w.GroupsChangedAt, w.Now = noon.Add(time.Second), noon.Add(time.Second+d) }
	}
	all := func(change func(*KeyspaceLoad)) func(*State) {
		return func(w *State) {
			for i := range w.Load.Keyspaces {
				change(&w.Load.Keyspaces[i])
			}
		}
	}
	for _, c := range []struct {
		name   string
		change []func(*State)
		want   string
	}{
		{"a busy leader", nil, "AddGroup LeaderBusy"},
		{"a busy leader, and as many groups as allowed", []func(*State){func(w *State) { w.MaxGroups = 1 }}, "- Enough"},
		{"a leader with some work", []func(*State){func(w *State) { w.Load.Groups[0].LeaderCPUUtilization = 0.74 }}, "- Enough"},
		{"a leader with many reads", []func(*State){readHeavy}, "- Enough"},
		{"all members busy", []func(*State){func(w *State) { w.Load.MinCPUUtilization = 0.8 }}, "- Enough"},
		{"one member", []func(*State){func(w *State) { w.VoterCount = 1 }}, "- Enough"},
		{"two members", []func(*State){func(w *State) { w.VoterCount = 2 }}, "- Enough"},
		{"small members with few writes", []func(*State){all(func(k *KeyspaceLoad) { k.WritesPerSecond /= 10 })}, "- Enough"},
		{"one keyspace that writes", []func(*State){func(w *State) { w.Load.Keyspaces = w.Load.Keyspaces[:1] }}, "- NothingToMove"},
		{
			"only default writes",
			[]func(*State){func(w *State) { w.Load.Keyspaces, w.Load.Groups[0].DefaultKeyspaceWriteRate = nil, 900 }}, "- NothingToMove",
		},
		{"an upgrade that is not finished", []func(*State){func(w *State) { w.Load.UpgradeFinished = false }}, "- UpgradeUnfinished"},
		{"no room for a second copy", []func(*State){func(w *State) { w.FreeBytes = 9 }}, "- NothingToMove"},
		{"members that are missing", []func(*State){func(w *State) { w.HasUnreadyMembers = true }}, "- MembersMissing"},
		{"an upgrade, a restore", []func(*State){func(w *State) { w.ClusterChanging = true }}, "- ClusterChanging"},
		{"nothing measured", []func(*State){func(w *State) { w.Load = nil }}, "- Measuring"},

		{"a new group", []func(*State){withSecondGroup, after(loadSettleDelay)}, "MoveKeyspace a 1>2 LoadUneven"},
		{"a new group a moment ago", []func(*State){withSecondGroup, after(loadSettleDelay - 1)}, "- Settling"},
		{
			"a new group, and members that are missing",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.HasUnreadyMembers = true }}, "- MembersMissing",
		},
		{
			"a new group, and a restore",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.ClusterChanging = true }}, "- ClusterChanging",
		},
		{
			"a new group, and no room",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.FreeBytes = -1 }}, "- Even",
		},
		{
			"a new group, and a keyspace that is too large",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.Load.Keyspaces[0].SizeBytes = 1001 }},
			"MoveKeyspace b 1>2 LoadUneven",
		},
		{
			"a new group, and a keyspace that could not be moved",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.Load.Keyspaces[0].MoveFailed = true }},
			"MoveKeyspace b 1>2 LoadUneven",
		},
		{
			"after the first move",
			[]func(*State){withSecondGroup, after(loadSettleDelay), func(w *State) { w.Load.Keyspaces[0].GroupID = 2 }}, "- Even",
		},
		{
			"two uneven groups with little to do",
			[]func(*State){withSecondGroup, func(w *State) { w.Load.Groups[0].LeaderCPUUtilization = 0.39 }}, "- Even",
		},
		{"two even groups with too much to do, measured before the last move", []func(*State){withSecondGroup, func(w *State) {
			w.Load.Keyspaces[0].GroupID, w.GroupsChangedAt, w.Now = 2, noon, noon.Add(loadSettleDelay)
		}}, "- Even"},
		{"two uneven groups, and a leader with many reads", []func(*State){withSecondGroup, readHeavy}, "- Even"},
		{
			"two even groups with too much to do",
			[]func(*State){withSecondGroup, func(w *State) { w.Load.Keyspaces[0].GroupID = 2 }}, "AddGroup LeaderBusy",
		},
	} {
		if got := render(Next(busy(c.change...))); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func render(d Decision) string {
	switch d.Action {
	case NoAction:
		return "- " + d.Reason
	case AddGroup:
		return fmt.Sprintf("%s %s", d.Action, d.Reason)
	}
	return fmt.Sprintf("%s %s %d>%d %s", d.Action, d.KeyspaceName, d.SourceGroupID, d.TargetGroupID, d.Reason)
}

// Any load must be balanced quickly. After that no keyspace may move, even though the load varies slightly
// between measurements.
func TestBalancingConverges(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := busy()
		usual, n := []float64{}, 2+r.IntN(60)
		w.Load.Keyspaces = nil
		for i := range n {
			w.Load.Keyspaces = append(w.Load.Keyspaces, KeyspaceLoad{Name: fmt.Sprint("k", i), GroupID: 1})
			usual = append(usual, r.ExpFloat64()*3000/float64(n))
		}
		last := 0
		for measurement := range 40 {
			for i := range w.Load.Keyspaces {
				w.Load.Keyspaces[i].WritesPerSecond = usual[i] * (0.95 + 0.1*r.Float64())
			}
			w.Load.MeasuredAt = w.Now
			for steps := 0; ; steps++ {
				w.Now = w.Now.Add(loadSettleDelay)
				d := Next(w)
				if d.Action == NoAction {
					break
				}
				if steps > n+1 {
					t.Fatalf("seed %d: more steps than keyspaces after one measurement", seed)
				}
				last, w.GroupsChangedAt = measurement, w.Now
				if d.Action == AddGroup {
					w.Load.Groups = append(w.Load.Groups, GroupLoad{ID: uint32(len(w.Load.Groups) + 1), LeaderCPUUtilization: 0.9})
					continue
				}
				for i := range w.Load.Keyspaces {
					if w.Load.Keyspaces[i].Name == d.KeyspaceName {
						w.Load.Keyspaces[i].GroupID = d.TargetGroupID
					}
				}
			}
		}
		if last > 10 {
			t.Errorf("seed %d: something still changes after measurement %d", seed, last)
		}
	}
}
