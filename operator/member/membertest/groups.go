package membertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"metastore.io/metastore/operator/member"
)

// groups holds the fake's Raft groups, and the keyspaces that clients write to.
type groups struct {
	// additional is the number of groups other than the first.
	additional int
	keyspaces  []member.PlacedKeyspace
	// writes is the write rate of each keyspace, per second.
	writes     map[string]int64
	cpuSeconds map[member.ID]float64
	// slowMoveCalls is how many more calls to MoveKeyspace report that the move is in progress.
	slowMoveCalls int
}

// leaderMaxWritesPerSecond is the write rate that saturates a leader's CPUs.
const leaderMaxWritesPerSecond = 10_000

// AddKeyspace adds a keyspace to the first group, with the given write rate per second.
func (f *Fake) AddKeyspace(name string, writes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.groups.writes == nil {
		f.groups.writes, f.groups.cpuSeconds = map[string]int64{}, map[member.ID]float64{}
	}
	f.groups.keyspaces = append(f.groups.keyspaces, member.PlacedKeyspace{Name: name, Group: member.FirstGroup, Revision: 1})
	f.groups.writes[name] = writes
}

// Serve simulates client writes to all keyspaces for the given duration.
func (f *Fake) Serve(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.groups.keyspaces {
		k := &f.groups.keyspaces[i]
		n := f.groups.writes[k.Name] * int64(d/time.Second)
		k.Revision += n
		f.groups.cpuSeconds[f.leaderOf(k.Group)] += float64(n) / leaderMaxWritesPerSecond
	}
}

// MoveSlowly makes the next move take the given number of additional calls.
func (f *Fake) MoveSlowly(calls int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.groups.slowMoveCalls = calls
}

// Placement returns the group of each keyspace.
func (f *Fake) Placement() map[string]uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]uint32{}
	for _, k := range f.groups.keyspaces {
		out[k.Name] = k.Group
	}
	return out
}

// leaderOf returns a group's leader. Leaders are distributed round-robin over the members.
func (f *Fake) leaderOf(group uint32) member.ID {
	all := slices.Sorted(maps.Keys(f.members))
	first := max(0, slices.Index(all, f.leader))
	return all[(first+int(group)-member.FirstGroup)%len(all)]
}

// FetchLoad implements member.RaftGroupAdmin.
func (f *Fake) Load(_ context.Context, endpoints map[member.ID]string) (member.Load, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("work"); err != nil {
		return member.Load{}, err
	}
	out := member.Load{Upgraded: !f.upgradeUnfinished, Keyspaces: slices.Clone(f.groups.keyspaces), CPU: map[member.ID]member.CPUUsage{}}
	for id := range uint32(f.groups.additional + 1) {
		out.Groups = append(out.Groups, member.Group{ID: member.FirstGroup + id, Leader: f.leaderOf(member.FirstGroup + id)})
	}
	for id := range endpoints {
		out.CPU[id] = member.CPUUsage{Seconds: f.groups.cpuSeconds[id], Count: 1}
	}
	return out, nil
}

// AddGroup implements member.RaftGroupAdmin.
func (f *Fake) AddGroup(context.Context, []string) (uint32, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("group"); err != nil {
		return 0, err
	}
	f.groups.additional++
	f.record("add group %d", f.groups.additional+1)
	return uint32(f.groups.additional + 1), nil
}

// MoveKeyspace implements member.RaftGroupAdmin.
func (f *Fake) MoveKeyspace(_ context.Context, _ []string, name string, to uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("keyspace"); err != nil {
		return err
	}
	if f.groups.slowMoveCalls > 0 {
		f.groups.slowMoveCalls--
		return member.ErrMoving
	}
	for i := range f.groups.keyspaces {
		if k := &f.groups.keyspaces[i]; k.Name == name {
			k.Group = to
			f.record("move %s to group %d", name, to)
			return nil
		}
	}
	return errors.New("no such keyspace")
}
