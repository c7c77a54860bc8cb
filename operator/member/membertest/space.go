package membertest

import (
	"context"
	"maps"
	"slices"

	"metastore.io/metastore/operator/member"
)

// storageState holds the members' database sizes and the alarms.
type storageState struct {
	// These maps hold the sizes that each member reports in its status.
	dbSizeBytesByMember, dbUsedBytesByMember, quotaBytesByMember map[member.ID]int64
	alarms                                                       []member.Alarm
	isFullyCompacted                                             bool
	// liveDataBytes is the space in use after a full compaction.
	liveDataBytes int64
	usage         member.Usage
}

func newStorageState() storageState {
	return storageState{
		dbSizeBytesByMember: map[member.ID]int64{}, dbUsedBytesByMember: map[member.ID]int64{}, quotaBytesByMember: map[member.ID]int64{},
	}
}

// FillDatabases sets every member's database size to size bytes. Of these, live bytes are current keys and
// the rest is history. It also raises a NOSPACE alarm for the leader.
func (f *FakeCluster) FillDatabases(size, live int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.memberByID {
		f.storage.dbSizeBytesByMember[id] = size
		f.storage.dbUsedBytesByMember[id] = size
	}
	f.storage.liveDataBytes = live
	f.storage.isFullyCompacted = false
	f.addAlarm(member.Alarm{Type: member.AlarmNoSpace, MemberID: f.leaderID})
}

// SetUsage sets every member's database size, without an alarm, and the result of Usage.
func (f *FakeCluster) SetUsage(size int64, u member.Usage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.memberByID {
		f.storage.dbSizeBytesByMember[id] = size
		f.storage.dbUsedBytesByMember[id] = size
	}
	f.storage.usage = u
}

// Usage implements member.Client.
func (f *FakeCluster) Usage(context.Context, []string, string) (member.Usage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.storage.usage, nil
}

// RaiseAlarm raises an alarm for the member of a pod.
func (f *FakeCluster) RaiseAlarm(kind, pod string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addAlarm(member.Alarm{Type: kind, MemberID: f.runningMemberIDByPod[pod]})
}

func (f *FakeCluster) addAlarm(a member.Alarm) {
	if !slices.Contains(f.storage.alarms, a) {
		f.storage.alarms = append(f.storage.alarms, a)
	}
}

// SetQuota sets the quota that the server in a pod has read at startup.
func (f *FakeCluster) SetQuota(pod string, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.storage.quotaBytesByMember[f.runningMemberIDByPod[pod]] = bytes
}

// Compact implements member.Client.
func (f *FakeCluster) Compact(context.Context, []string, int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("compact"); err != nil {
		return err
	}
	f.storage.isFullyCompacted = true
	for id := range maps.Keys(f.memberByID) {
		f.storage.dbUsedBytesByMember[id] = f.storage.liveDataBytes
	}
	f.recordChange("compact")
	return nil
}

// CompactKeyspace implements member.Client.
func (f *FakeCluster) CompactKeyspace(_ context.Context, _ []string, id uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("compact"); err != nil {
		return err
	}
	f.recordChange("compact keyspace %d", id)
	return nil
}

// Defragment implements member.Client.
func (f *FakeCluster) Defragment(_ context.Context, endpoint string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("defragment"); err != nil {
		return err
	}
	id := f.runningMemberIDByPod[podFromURL(endpoint)]
	if f.storage.dbSizeBytesByMember[id] == f.storage.dbUsedBytesByMember[id] {
		return nil
	}
	f.storage.dbSizeBytesByMember[id] = f.storage.dbUsedBytesByMember[id]
	f.recordChange("defragment %s", podFromURL(endpoint))
	return nil
}

// DisarmAlarm implements member.Client.
func (f *FakeCluster) DisarmAlarm(_ context.Context, _ []string, a member.Alarm) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("disarm"); err != nil {
		return err
	}
	f.storage.alarms = slices.DeleteFunc(f.storage.alarms, func(b member.Alarm) bool { return a == b })
	f.recordChange("disarm %s", a.Type)
	return nil
}

// hasCorruptAlarm reports whether there is a CORRUPT alarm, during which no member passes its probes.
func (s *storageState) hasCorruptAlarm() bool {
	return slices.ContainsFunc(s.alarms, func(a member.Alarm) bool { return a.Type == member.AlarmCorrupt })
}
