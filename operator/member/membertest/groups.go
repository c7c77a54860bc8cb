package membertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"metastore.io/metastore/operator/member"
)

// raftGroupState holds the fake's Raft groups, and the keyspaces that clients write to.
type raftGroupState struct {
	// extraGroupCount is the number of groups other than the first.
	extraGroupCount int
	keyspaces       []member.KeyspacePlacement
	// writesPerSecondByKeyspace is the write rate of each keyspace, per second.
	writesPerSecondByKeyspace map[string]int64
	cpuSecondsByMember        map[member.ID]float64
	// remainingSlowMoveCalls is how many more calls to MoveKeyspace report that the move is in progress.
	remainingSlowMoveCalls int
}

// leaderMaxWritesPerSecond is the write rate that saturates a leader's CPUs.
const leaderMaxWritesPerSecond = 10_000

// AddKeyspace adds a keyspace to the first group, with the given write rate per second.
func (f *FakeCluster) AddKeyspace(name string, writes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.raftGroups.writesPerSecondByKeyspace == nil {
		f.raftGroups.writesPerSecondByKeyspace = map[string]int64{}
		f.raftGroups.cpuSecondsByMember = map[member.ID]float64{}
	}
	f.raftGroups.keyspaces = append(f.raftGroups.keyspaces, member.KeyspacePlacement{Name: name, GroupID: member.FirstGroupID, Revision: 1})
	f.raftGroups.writesPerSecondByKeyspace[name] = writes
}

// SimulateWriteLoad simulates client writes to all keyspaces for the given duration.
func (f *FakeCluster) SimulateWriteLoad(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.raftGroups.keyspaces {
		k := &f.raftGroups.keyspaces[i]
		n := f.raftGroups.writesPerSecondByKeyspace[k.Name] * int64(d/time.Second)
		k.Revision += n
		f.raftGroups.cpuSecondsByMember[f.groupLeaderID(k.GroupID)] += float64(n) / leaderMaxWritesPerSecond
	}
}

// DelayNextKeyspaceMove makes MoveKeyspace report that the move is still in progress for the given number of
// calls.
func (f *FakeCluster) DelayNextKeyspaceMove(calls int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.raftGroups.remainingSlowMoveCalls = calls
}

// GroupIDByKeyspace returns the group of each keyspace.
func (f *FakeCluster) GroupIDByKeyspace() map[string]uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]uint32{}
	for _, k := range f.raftGroups.keyspaces {
		out[k.Name] = k.GroupID
	}
	return out
}

// groupLeaderID returns a group's leader. Leaders are distributed round-robin over the members.
func (f *FakeCluster) groupLeaderID(group uint32) member.ID {
	all := slices.Sorted(maps.Keys(f.memberByID))
	first := max(0, slices.Index(all, f.leaderID))
	return all[(first+int(group)-member.FirstGroupID)%len(all)]
}

// FetchLoad implements member.RaftGroupAdmin.
func (f *FakeCluster) FetchLoad(_ context.Context, endpoints map[member.ID]string) (member.ClusterLoad, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("work"); err != nil {
		return member.ClusterLoad{}, err
	}
	out := member.ClusterLoad{
		AtNewestFeatureLevel: !f.upgradeUnfinished, Keyspaces: slices.Clone(f.raftGroups.keyspaces),
		CPUUsageByMember: map[member.ID]member.CPUUsage{},
	}
	for id := range uint32(f.raftGroups.extraGroupCount + 1) {
		out.Groups = append(out.Groups, member.RaftGroup{ID: member.FirstGroupID + id, LeaderID: f.groupLeaderID(member.FirstGroupID + id)})
	}
	for id := range endpoints {
		out.CPUUsageByMember[id] = member.CPUUsage{TotalSeconds: f.raftGroups.cpuSecondsByMember[id], AvailableCPUs: 1}
	}
	return out, nil
}

// AddGroup implements member.RaftGroupAdmin.
func (f *FakeCluster) AddGroup(context.Context, []string) (uint32, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("group"); err != nil {
		return 0, err
	}
	f.raftGroups.extraGroupCount++
	f.recordChange("add group %d", f.raftGroups.extraGroupCount+1)
	return uint32(f.raftGroups.extraGroupCount + 1), nil
}

// MoveKeyspace implements member.RaftGroupAdmin.
func (f *FakeCluster) MoveKeyspace(_ context.Context, _ []string, name string, to uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("keyspace"); err != nil {
		return err
	}
	if f.raftGroups.remainingSlowMoveCalls > 0 {
		f.raftGroups.remainingSlowMoveCalls--
		return member.ErrKeyspaceMoving
	}
	for i := range f.raftGroups.keyspaces {
		if k := &f.raftGroups.keyspaces[i]; k.Name == name {
			k.GroupID = to
			f.recordChange("move %s to group %d", name, to)
			return nil
		}
	}
	return errors.New("no such keyspace")
}
