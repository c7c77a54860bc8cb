package membertest

import (
	"context"
	"maps"
	"slices"

	"metastore.io/metastore/operator/member"
)

// space holds the members' database sizes and the alarms.
type space struct {
	// These maps hold the sizes that each member reports in its status.
	sizes, used, quotas map[member.ID]int64
	alarms              []member.Alarm
	compacted           bool
	// live is the space in use after a full compaction.
	live int64
}

func newSpace() space {
	return space{sizes: map[member.ID]int64{}, used: map[member.ID]int64{}, quotas: map[member.ID]int64{}}
}

// Fill sets every member's database to size bytes, of which live are current keys and the rest is history. It
// raises a NOSPACE alarm for the leader.
func (f *Fake) Fill(size, live int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.members {
		f.space.sizes[id], f.space.used[id] = size, size
	}
	f.space.live, f.space.compacted = live, false
	f.raise(member.Alarm{Type: member.NoSpace, Member: f.leader})
}

// Raise raises an alarm for the member of a pod.
func (f *Fake) Raise(kind, pod string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.raise(member.Alarm{Type: kind, Member: f.running[pod]})
}

func (f *Fake) raise(a member.Alarm) {
	if !slices.Contains(f.space.alarms, a) {
		f.space.alarms = append(f.space.alarms, a)
	}
}

// SetQuota sets the quota that the server in a pod has read at startup.
func (f *Fake) SetQuota(pod string, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.space.quotas[f.running[pod]] = bytes
}

// Compact implements member.Client.
func (f *Fake) Compact(context.Context, []string, int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("compact"); err != nil {
		return err
	}
	f.space.compacted = true
	for id := range maps.Keys(f.members) {
		f.space.used[id] = f.space.live
	}
	f.record("compact")
	return nil
}

// Defragment implements member.Client.
func (f *Fake) Defragment(_ context.Context, endpoint string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("defragment"); err != nil {
		return err
	}
	id := f.running[podFromURL(endpoint)]
	if f.space.sizes[id] == f.space.used[id] {
		return nil
	}
	f.space.sizes[id] = f.space.used[id]
	f.record("defragment %s", podFromURL(endpoint))
	return nil
}

// Disarm implements member.Client.
func (f *Fake) Disarm(_ context.Context, _ []string, a member.Alarm) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("disarm"); err != nil {
		return err
	}
	f.space.alarms = slices.DeleteFunc(f.space.alarms, func(b member.Alarm) bool { return a == b })
	f.record("disarm %s", a.Type)
	return nil
}

// corrupt reports whether there is a CORRUPT alarm, during which no member passes its probes.
func (s *space) corrupt() bool {
	return slices.ContainsFunc(s.alarms, func(a member.Alarm) bool { return a.Type == member.Corrupt })
}
