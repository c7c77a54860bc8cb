package groups

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// busy returns a three-member cluster whose only leader is overloaded.
func busy(change ...func(*World)) World {
	w := World{Now: noon, Most: 3, Voters: 3, RoomBytes: 1000, Load: &Load{
		At: noon, Upgraded: true, LeastUse: 0.2, Groups: []Group{{ID: 1, LeaderProcessors: 0.15, LeaderUse: 0.9, Fixed: 10}},
		Keyspaces: []Keyspace{{Name: "a", Group: 1, Writes: 600, SizeBytes: 10}, {Name: "b", Group: 1, Writes: 500, SizeBytes: 10}, {Name: "c", Group: 1, Writes: 100, SizeBytes: 10}},
	}}
	for _, fn := range change {
		fn(&w)
	}
	return w
}

func second(w *World) { w.Load.Groups = append(w.Load.Groups, Group{ID: 2, LeaderUse: 0.2}) }

// readHeavy makes the leader use more CPU than its writes account for.
func reads(w *World) { w.Load.Groups[0].LeaderProcessors = 1.8 }

func TestNext(t *testing.T) {
	after := func(d time.Duration) func(*World) {
		return func(w *World) { w.ChangedAt, w.Now = noon.Add(time.Second), noon.Add(time.Second+d) }
	}
	all := func(change func(*Keyspace)) func(*World) {
		return func(w *World) {
			for i := range w.Load.Keyspaces {
				change(&w.Load.Keyspaces[i])
			}
		}
	}
	for _, c := range []struct {
		name   string
		change []func(*World)
		want   string
	}{
		{"a busy leader", nil, "AddGroup LeaderBusy"},
		{"a busy leader, and as many groups as allowed", []func(*World){func(w *World) { w.Most = 1 }}, "- Enough"},
		{"a leader with some work", []func(*World){func(w *World) { w.Load.Groups[0].LeaderUse = 0.74 }}, "- Enough"},
		{"a leader with many reads", []func(*World){reads}, "- Enough"},
		{"all members busy", []func(*World){func(w *World) { w.Load.LeastUse = 0.8 }}, "- Enough"},
		{"one member", []func(*World){func(w *World) { w.Voters = 1 }}, "- Enough"},
		{"two members", []func(*World){func(w *World) { w.Voters = 2 }}, "- Enough"},
		{"small members with few writes", []func(*World){all(func(k *Keyspace) { k.Writes /= 10 })}, "- Enough"},
		{"one keyspace that writes", []func(*World){func(w *World) { w.Load.Keyspaces = w.Load.Keyspaces[:1] }}, "- NothingToMove"},
		{"only default writes", []func(*World){func(w *World) { w.Load.Keyspaces, w.Load.Groups[0].Fixed = nil, 900 }}, "- NothingToMove"},
		{"an upgrade that is not finished", []func(*World){func(w *World) { w.Load.Upgraded = false }}, "- UpgradeUnfinished"},
		{"no room for a second copy", []func(*World){func(w *World) { w.RoomBytes = 9 }}, "- NothingToMove"},
		{"members that are missing", []func(*World){func(w *World) { w.MembersMissing = true }}, "- MembersMissing"},
		{"an upgrade, a restore", []func(*World){func(w *World) { w.Changing = true }}, "- ClusterChanging"},
		{"nothing measured", []func(*World){func(w *World) { w.Load = nil }}, "- Measuring"},

		{"a new group", []func(*World){second, after(pause)}, "MoveKeyspace a 1>2 LoadUneven"},
		{"a new group a moment ago", []func(*World){second, after(pause - 1)}, "- Settling"},
		{"a new group, and members that are missing", []func(*World){second, after(pause), func(w *World) { w.MembersMissing = true }}, "- MembersMissing"},
		{"a new group, and a restore", []func(*World){second, after(pause), func(w *World) { w.Changing = true }}, "- ClusterChanging"},
		{"a new group, and no room", []func(*World){second, after(pause), func(w *World) { w.RoomBytes = -1 }}, "- Even"},
		{"a new group, and a keyspace that is too large", []func(*World){second, after(pause), func(w *World) { w.Load.Keyspaces[0].SizeBytes = 1001 }}, "MoveKeyspace b 1>2 LoadUneven"},
		{"a new group, and a keyspace that could not be moved", []func(*World){second, after(pause), func(w *World) { w.Load.Keyspaces[0].Stays = true }}, "MoveKeyspace b 1>2 LoadUneven"},
		{"after the first move", []func(*World){second, after(pause), func(w *World) { w.Load.Keyspaces[0].Group = 2 }}, "- Even"},
		{"two uneven groups with little to do", []func(*World){second, func(w *World) { w.Load.Groups[0].LeaderUse = 0.39 }}, "- Even"},
		{"two even groups with too much to do, measured before the last move", []func(*World){second, func(w *World) {
			w.Load.Keyspaces[0].Group, w.ChangedAt, w.Now = 2, noon, noon.Add(pause)
		}}, "- Even"},
		{"two uneven groups, and a leader with many reads", []func(*World){second, reads}, "- Even"},
		{"two even groups with too much to do", []func(*World){second, func(w *World) { w.Load.Keyspaces[0].Group = 2 }}, "AddGroup LeaderBusy"},
	} {
		if got := render(Next(busy(c.change...))); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func render(d Decision) string {
	switch d.Action {
	case Nothing:
		return "- " + d.Reason
	case AddGroup:
		return fmt.Sprintf("%s %s", d.Action, d.Reason)
	}
	return fmt.Sprintf("%s %s %d>%d %s", d.Action, d.Keyspace, d.From, d.To, d.Reason)
}

// Any load must be balanced quickly. After that no keyspace may move, even though the load varies slightly
// between measurements.
func TestTheGroupsComeToRest(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := busy()
		usual, n := []float64{}, 2+r.IntN(60)
		w.Load.Keyspaces = nil
		for i := range n {
			w.Load.Keyspaces = append(w.Load.Keyspaces, Keyspace{Name: fmt.Sprint("k", i), Group: 1})
			usual = append(usual, r.ExpFloat64()*3000/float64(n))
		}
		last := 0
		for measurement := range 40 {
			for i := range w.Load.Keyspaces {
				w.Load.Keyspaces[i].Writes = usual[i] * (0.95 + 0.1*r.Float64())
			}
			w.Load.At = w.Now
			for steps := 0; ; steps++ {
				w.Now = w.Now.Add(pause)
				d := Next(w)
				if d.Action == Nothing {
					break
				}
				if steps > n+1 {
					t.Fatalf("seed %d: more steps than keyspaces after one measurement", seed)
				}
				last, w.ChangedAt = measurement, w.Now
				if d.Action == AddGroup {
					w.Load.Groups = append(w.Load.Groups, Group{ID: uint32(len(w.Load.Groups) + 1), LeaderUse: 0.9})
					continue
				}
				for i := range w.Load.Keyspaces {
					if w.Load.Keyspaces[i].Name == d.Keyspace {
						w.Load.Keyspaces[i].Group = d.To
					}
				}
			}
		}
		if last > 10 {
			t.Errorf("seed %d: something still changes after measurement %d", seed, last)
		}
	}
}
