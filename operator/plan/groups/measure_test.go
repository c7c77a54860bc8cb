package groups

import (
	"reflect"
	"testing"
	"time"

	"metastore.io/metastore/operator/member"
)

// sample returns the counters of two members with two CPUs each, after the given number of seconds.
func sample(seconds float64, change ...func(*Sample)) Sample {
	s := Sample{At: noon.Add(time.Duration(seconds) * time.Second), Revision: int64(1 + 5*seconds), Load: member.Load{
		Upgraded:  true,
		Groups:    []member.Group{{ID: 1, Leader: 7}, {ID: 2, Leader: 8}},
		Keyspaces: []member.PlacedKeyspace{{Name: "a", Group: 2, Revision: int64(9 + 30*seconds), SizeBytes: 4}},
		CPU: map[member.ID]member.CPUUsage{
			7: {Seconds: 100 + 1.5*seconds, Count: 2}, 8: {Seconds: 0.5 * seconds, Count: 2},
		},
	}}
	for _, fn := range change {
		fn(&s)
	}
	return s
}

func TestMeasure(t *testing.T) {
	want := &Load{
		At: noon.Add(100 * time.Second), Upgraded: true, MinUtilization: 0.25,
		Groups:    []Group{{ID: 1, LeaderCPUs: 1.5, LeaderUtilization: 0.75, PinnedWrites: 5}, {ID: 2, LeaderCPUs: 0.5, LeaderUtilization: 0.25}},
		Keyspaces: []Keyspace{{Name: "a", Group: 2, Writes: 30, SizeBytes: 4}, {Name: "new", Group: 1}},
	}
	end := sample(100, func(s *Sample) {
		s.Keyspaces = append(s.Keyspaces, member.PlacedKeyspace{Name: "new", Group: 1, Revision: 1000})
	})
	if got := Measure(sample(0), end); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	restored := sample(100, func(s *Sample) { s.Keyspaces[0].ID, s.Keyspaces[0].Revision = 5, 1_000_000_000 })
	if got := Measure(sample(0), restored); got.Keyspaces[0].Writes != 0 {
		t.Errorf("a restored keyspace: got %+v", got)
	}
	many := func(s *Sample) {
		for id, p := range s.CPU {
			s.CPU[id] = member.CPUUsage{Seconds: p.Seconds, Count: 50}
		}
	}
	if got := Measure(sample(0, many), sample(100, many)); got.MinUtilization != 0.01 || got.Groups[0] != want.Groups[0] {
		t.Errorf("members with many processors: got %+v", got)
	}
	for name, change := range map[string]func(*Sample){
		"another leader":       func(s *Sample) { s.Groups[0].Leader = 8 },
		"no leader":            func(s *Sample) { s.Groups[1].Leader = 0 },
		"a restarted member":   func(s *Sample) { s.CPU[7] = member.CPUUsage{Seconds: 1, Count: 2} },
		"another member":       func(s *Sample) { s.CPU[9] = member.CPUUsage{Seconds: 1, Count: 2} },
		"a new group":          func(s *Sample) { s.Groups = append(s.Groups, member.Group{ID: 3, Leader: 7}) },
		"a clock that stopped": func(s *Sample) { s.At = noon },
	} {
		if got := Measure(sample(0), sample(100, change)); got != nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
