package groups

import (
	"reflect"
	"testing"
	"time"

	"metastore.io/metastore/operator/member"
)

// sample returns a CounterSample of two members with two CPUs each, taken after the given number of seconds.
func sample(seconds float64, change ...func(*CounterSample)) CounterSample {
	s := CounterSample{SampledAt: noon.Add(time.Duration(seconds) * time.Second),
		DefaultKeyspaceRevision: int64(1 + 5*seconds), ClusterLoad: member.ClusterLoad{
			AtNewestFeatureLevel: true,
			Groups:               []member.RaftGroup{{ID: 1, LeaderID: 7}, {ID: 2, LeaderID: 8}},
			Keyspaces:            []member.KeyspacePlacement{{Name: "a", GroupID: 2, Revision: int64(9 + 30*seconds), SizeBytes: 4}},
			CPUUsageByMember: map[member.ID]member.CPUUsage{
				7: {TotalSeconds: 100 + 1.5*seconds, AvailableCPUs: 2}, 8: {TotalSeconds: 0.5 * seconds, AvailableCPUs: 2},
			},
		}}
	for _, fn := range change {
		fn(&s)
	}
	return s
}

func TestMeasure(t *testing.T) {
	want := &LoadMeasurement{
		MeasuredAt: noon.Add(100 * time.Second), UpgradeFinished: true, MinCPUUtilization: 0.25,
		Groups: []GroupLoad{
			{ID: 1, LeaderCPUsUsed: 1.5, LeaderCPUUtilization: 0.75, DefaultKeyspaceWriteRate: 5},
			{ID: 2, LeaderCPUsUsed: 0.5, LeaderCPUUtilization: 0.25},
		},
		Keyspaces: []KeyspaceLoad{{Name: "a", GroupID: 2, WritesPerSecond: 30, SizeBytes: 4}, {Name: "new", GroupID: 1}},
	}
	end := sample(100, func(s *CounterSample) {
		s.Keyspaces = append(s.Keyspaces, member.KeyspacePlacement{Name: "new", GroupID: 1, Revision: 1000})
	})
	if got := MeasureLoad(sample(0), end); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	restored := sample(100, func(s *CounterSample) { s.Keyspaces[0].ID, s.Keyspaces[0].Revision = 5, 1_000_000_000 })
	if got := MeasureLoad(sample(0), restored); got.Keyspaces[0].WritesPerSecond != 0 {
		t.Errorf("a restored keyspace: got %+v", got)
	}
	many := func(s *CounterSample) {
		for id, p := range s.CPUUsageByMember {
			s.CPUUsageByMember[id] = member.CPUUsage{TotalSeconds: p.TotalSeconds, AvailableCPUs: 50}
		}
	}
	if got := MeasureLoad(sample(0, many), sample(100, many)); got.MinCPUUtilization != 0.01 || got.Groups[0] != want.Groups[0] {
		t.Errorf("members with many processors: got %+v", got)
	}
	for name, change := range map[string]func(*CounterSample){
		"another leader":       func(s *CounterSample) { s.Groups[0].LeaderID = 8 },
		"no leader":            func(s *CounterSample) { s.Groups[1].LeaderID = 0 },
		"a restarted member":   func(s *CounterSample) { s.CPUUsageByMember[7] = member.CPUUsage{TotalSeconds: 1, AvailableCPUs: 2} },
		"another member":       func(s *CounterSample) { s.CPUUsageByMember[9] = member.CPUUsage{TotalSeconds: 1, AvailableCPUs: 2} },
		"a new group":          func(s *CounterSample) { s.Groups = append(s.Groups, member.RaftGroup{ID: 3, LeaderID: 7}) },
		"a clock that stopped": func(s *CounterSample) { s.SampledAt = noon },
	} {
		if got := MeasureLoad(sample(0), sample(100, change)); got != nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
