package storage

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// ForceNewCluster makes this member the only one of all groups, with all its data. Everything in
// its log counts as committed, whether or not the others had it. The others are removed for ever,
// and the logs begin anew. Then no other member can tell what this one has missed of a group, so that the
// groups are made to fit together before.
//
// A crash on the way leaves a group with either its old members or this one alone. With several
// groups, some could have their old members and some not. So the marker says beforehand that the
// next start has to go on.
func (s *Storage) ForceNewCluster() (err error) {
	cluster, self, err := s.Dir.Marker().IDs()
	if err != nil {
		return err
	}
	defer func() {
		var coded *exit.Error
		if err != nil && !errors.As(err, &coded) {
			err = fmt.Errorf("--force-new-cluster: %w", err)
		}
	}()
	if err := replayAll(s.Log, s.First.machine); err != nil {
		return err
	}
	if _, ok := s.First.machine.Member(self); !ok {
		return exit.Errorf(exit.Removed, "--force-new-cluster: member %x is not in its own cluster any more", self)
	}
	machines := []*state.Machine{s.First.machine}
	defer func() {
		for _, g := range s.further { // the start opens them again
			err = errors.Join(err, g.close())
		}
		s.further = nil
	}()
	for _, i := range s.First.machine.Groups() {
		g, err := s.OpenGroup(i)
		if err != nil {
			return fmt.Errorf("group %d: %w", i.ID, err)
		}
		machines = append(machines, g.machine)
		if err := s.prepareForce(g.machine, cluster, self); err != nil {
			return fmt.Errorf("group %d: %w", i.ID, err)
		}
	}
	if len(machines) > 1 {
		begun := s.Dir.Marker()
		begun.Forcing, begun.Forced = true, cmp.Or(s.o.Config.ForceNewClusterOnce, begun.Forced)
		if err := s.Dir.Write(begun); err != nil {
			return err
		}
		if err := s.fitTogether(machines[0], machines[1:]); err != nil {
			return err
		}
	}
	for _, m := range machines {
		if err := s.forceGroup(m, self); err != nil {
			return fmt.Errorf("group %d: %w", m.Group(), err)
		}
	}
	return nil
}

// replayAll applies all of a group's entries in the log.
func replayAll(all *wal.Log, m *state.Machine) error {
	log := replica.LogOf(all, m.Group())
	return replica.Replay(log, m, log.LastIndex())
}

// prepareForce applies all that this member has of a further group. It removes nobody yet, so that
// a member that cannot go on alone fails in time.
func (s *Storage) prepareForce(m *state.Machine, cluster, self uint64) error {
	if index, _ := m.Applied(); index == 0 {
		s.o.Config.Logger.Error("this member never had the data of a group, whose keyspaces now begin empty", "group", m.Group())
		return m.Bootstrap(cluster, []state.Member{{ID: self}})
	}
	if err := replayAll(s.Log, m); err != nil {
		return err
	}
	if m.Removed(self) {
		return exit.Errorf(exit.Removed, "--force-new-cluster: member %x was removed from group %d; take another member", self, m.Group())
	}
	return nil
}

// fitTogether makes the first group know what the other groups have. This member may have newer entries of them.
func (s *Storage) fitTogether(first *state.Machine, others []*state.Machine) error {
	anyMissed := false
	for _, m := range others {
		for _, k := range first.MissedRevivals(m) {
			s.o.Config.Logger.Warn("this member may have missed that a deleted keyspace came back; it counts as deleted now, and can come back for a day, or until the member needs room",
				"keyspace", k.Info().Name, "id", k.ID(), "group", m.Group())
		}
		for _, k := range first.Missed(m) {
			anyMissed = true
			s.o.Config.Logger.Warn("this member has a keyspace that is not in its list of keyspaces; it counts as deleted now, and can come back for a day, or until the member needs room, without its settings",
				"keyspace", k.Info().Name, "id", k.ID(), "group", m.Group())
			if old := frozenFor(k.ID(), first, others); old != nil {
				s.o.Config.Logger.Warn("this member has missed that a new keyspace replaced an old one, which goes on now and may lack the newest writes; bring back the new one under another name, export it, and restore the old one from the file",
					"keyspace", old.Info().Name, "old-id", old.ID(), "new-id", k.ID())
			}
		}
	}
	if anyMissed && first.Level() < state.RetiringLevel { // no other member is left that would not know it
		if err := s.PrepareLevel(state.NewestLevel); err != nil {
			return err
		}
		if err := raiseLevel(first); err != nil {
			return err
		}
	}
	return first.GoOnWith(others, time.Now())
}

// frozenFor finds the keyspace that target was to replace; nil: there is none.
func frozenFor(target state.KeyspaceID, first *state.Machine, others []*state.Machine) *state.Keyspace {
	for _, m := range append([]*state.Machine{first}, others...) {
		for _, k := range m.Keyspaces() {
			if k.Info().Frozen == target {
				return k
			}
		}
	}
	return nil
}

func raiseLevel(m *state.Machine) error {
	var ids []uint64
	for _, member := range m.Members() {
		ids = append(ids, member.ID)
	}
	index, term := m.Applied()
	out, err := m.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: []state.Command{state.RaiseLevel(state.NewestLevel, ids)}}})
	if err == nil {
		err = out.Entries[0].Results[0].Err
	}
	return err
}

// forceGroup makes this member the only one of a group.
func (s *Storage) forceGroup(m *state.Machine, self uint64) error {
	if err := forgetOthers(m, self); err != nil {
		return err
	}
	if _, err := m.Flush(); err != nil {
		return err
	}
	log := replica.LogOf(s.Log, m.Group())
	index, term := m.Applied()
	hard := log.HardState()
	if hard == nil { // this member never had the group
		hard = &raftpb.HardState{Term: &term}
	}
	hard.Commit = &index
	if err := s.Log.Append([]wal.Write{{Group: log.ID(), Reset: &wal.Position{Index: index, Term: term}, HardState: hard}}); err != nil {
		return err
	}
	s.o.Config.Logger.Warn("forced a new cluster of this member alone", "member", fmt.Sprintf("%x", self), "group", m.Group(), "index", index)
	return nil
}

// forgetOthers removes all other members from a group, by membership changes that it applies as if
// they were committed.
func forgetOthers(m *state.Machine, self uint64) error {
	index, term := m.Applied()
	var entries []state.Entry
	change := func(kind state.MemberChangeKind, id uint64) {
		index++
		entries = append(entries, state.Entry{Index: index, Term: term, Change: &state.MemberChange{Kind: kind, Member: state.Member{ID: id}}})
	}
	if m.IsLearner(self) {
		change(state.Promote, self)
	}
	members := m.ConfState() // m.Members() would be the members of the first group
	for _, id := range append(members.Voters, members.Learners...) {
		if id == self {
			continue
		}
		if len(m.Groups()) > 0 { // the first group removes only members that are leaving
			index++
			entries = append(entries, state.Entry{Index: index, Term: term, Commands: []state.Command{state.LeaveMember(id)}})
		}
		change(state.Remove, id)
	}
	out, err := m.Apply(entries)
	if err != nil {
		return err
	}
	for i, e := range out.Entries {
		if e.Change.Err != nil {
			return fmt.Errorf("%s %x: %w", entries[i].Change.Kind, entries[i].Change.Member.ID, e.Change.Err)
		}
	}
	return nil
}
