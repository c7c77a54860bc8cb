package storage

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// ForceNewCluster makes this member the only member of every Raft group, keeping all its data. Every entry in
// its log is treated as committed, whether or not it was replicated. The other members are removed
// permanently and the logs are reset. This member may have received more of one group's log than of
// another's, and no peer can supply the missing entries afterwards, so the groups are first made consistent
// with each other. Each group that loses a voter bumps its revisions; see state.Machine.RemoveOtherMembers.
//
// After a crash, each group has either its old membership or only this member. With several groups there can
// be a mix of both, so the MARKER file records beforehand that the next start must finish the operation.
func (s *Storage) ForceNewCluster() (err error) {
	cluster, self, err := s.DataDir.Metadata().ParseClusterAndMemberID()
	if err != nil {
		return err
	}
	defer func() {
		var exitErr *exit.Error
		if err != nil && !errors.As(err, &exitErr) {
			err = fmt.Errorf("--force-new-cluster: %w", err)
		}
	}()
	if err := replayAllWALEntries(s.WAL, s.FirstGroup.initialStateMachine); err != nil {
		return err
	}
	if _, ok := s.FirstGroup.initialStateMachine.Member(self); !ok {
		return exit.Errorf(exit.MemberRemoved, "--force-new-cluster: member %x is no longer a member of its own cluster", self)
	}
	machines := []*state.Machine{s.FirstGroup.initialStateMachine}
	defer func() {
		for _, g := range s.additionalGroups { // Close these groups, because the normal startup opens them again.
			err = errors.Join(err, g.close())
		}
		s.additionalGroups = nil
	}()
	for _, i := range s.FirstGroup.initialStateMachine.AdditionalGroups() {
		g, err := s.OpenGroup(i)
		if err != nil {
			return fmt.Errorf("group %d: %w", i.ID, err)
		}
		machines = append(machines, g.initialStateMachine)
		if err := s.replayGroupLogForForceNewCluster(g.initialStateMachine, self); err != nil {
			return fmt.Errorf("group %d: %w", i.ID, err)
		}
	}
	if len(machines) > 1 {
		marker := s.DataDir.Metadata()
		marker.ForceNewClusterPending = true
		marker.ForceNewClusterToken = cmp.Or(s.opts.Config.ForceNewClusterToken, marker.ForceNewClusterToken)
		if err := s.DataDir.WriteMetadata(marker); err != nil {
			return err
		}
		if err := s.bootstrapMissingGroups(machines[0], machines[1:], cluster); err != nil {
			return err
		}
		if err := s.reconcileKeyspaceCatalog(machines[0], machines[1:]); err != nil {
			return err
		}
	}
	// The first group must come first. It holds the result of the reconciliation, which compares revisions and
	// so cannot be repeated once only some groups have bumped theirs.
	for _, m := range machines {
		if err := s.forceSingleMemberGroup(m, self); err != nil {
			return fmt.Errorf("group %d: %w", m.Group(), err)
		}
	}
	return nil
}

// replayAllWALEntries applies all WAL entries of m's Raft group to m, including the uncommitted ones.
func replayAllWALEntries(all *wal.Log, m *state.Machine) error {
	log := raftgroup.GroupLog(all, m.Group())
	return raftgroup.ReplayLog(log, m, log.LastIndex())
}

// replayGroupLogForForceNewCluster applies all local log entries of a Raft group other than the first, and checks that
// this member still belongs to the group. It does not remove members yet, so that a failure in any group
// leaves the membership of all groups unchanged.
func (s *Storage) replayGroupLogForForceNewCluster(m *state.Machine, self uint64) error {
	if index, _ := m.AppliedIndexAndTerm(); index == 0 {
		return nil // see bootstrapMissingGroups
	}
	if err := replayAllWALEntries(s.WAL, m); err != nil {
		return err
	}
	if m.IsMemberRemoved(self) {
		return exit.Errorf(exit.MemberRemoved,
			"--force-new-cluster: member %x was removed from group %d; use another member", self, m.Group())
	}
	return nil
}

// bootstrapMissingGroups creates the Raft groups whose data this member never received. They start with all
// members of the first group, so that removing those bumps the revisions as in any other group.
func (s *Storage) bootstrapMissingGroups(first *state.Machine, others []*state.Machine, cluster uint64) error {
	var members []state.Member
	for _, m := range first.Members() {
		members = append(members, state.Member{ID: m.ID})
	}
	for _, m := range others {
		if index, _ := m.AppliedIndexAndTerm(); index != 0 {
			continue
		}
		s.opts.Config.Logger.Error("this member never received the data of a Raft group; "+
			"that group's keyspaces will start empty", "group", m.Group())
		// Write a term first, because recovery rejects a state machine whose log is empty.
		if log := raftgroup.GroupLog(s.WAL, m.Group()); raft.IsEmptyHardState(log.HardState()) {
			hard := &raftpb.HardState{Term: new(state.BootstrapEntry.Term)}
			if err := s.WAL.Append([]wal.Write{{GroupID: log.ID(), HardState: hard}}); err != nil {
				return fmt.Errorf("group %d: %w", m.Group(), err)
			}
		}
		if err := m.Bootstrap(cluster, members); err != nil {
			return fmt.Errorf("group %d: %w", m.Group(), err)
		}
	}
	return nil
}

// reconcileKeyspaceCatalog updates the keyspace catalog (the list of all keyspaces, stored in the first Raft
// group) to match the keyspaces that the other groups hold. The two can differ if this member has received
// newer entries for those groups than for the first.
func (s *Storage) reconcileKeyspaceCatalog(first *state.Machine, others []*state.Machine) error {
	anyMissed := false
	for _, m := range others {
		for _, k := range first.KeyspacesUndeletedInGroup(m) {
			s.opts.Config.Logger.Warn("this member may have missed that a deleted keyspace was undeleted; the keyspace is now treated as "+
				"deleted and can be undeleted for a day, or until the member needs the space",
				"keyspace", k.Info().Name, "id", k.ID(), "group", m.Group())
		}
		for _, k := range first.KeyspacesMissingFromCatalog(m) {
			anyMissed = true
			s.opts.Config.Logger.Warn("this member has a keyspace that is missing from its catalog; the keyspace is now treated as "+
				"deleted and can be undeleted, without its settings, for a day or until the member needs the space",
				"keyspace", k.Info().Name, "id", k.ID(), "group", m.Group())
			if old := findReplacedKeyspace(k.ID(), first, others); old != nil {
				s.opts.Config.Logger.Warn(
					"this member missed that a new keyspace replaced an old one; the old keyspace stays in service and "+
						"may lack the latest writes; undelete the new one under another name, export it, "+
						"and restore the old one from that file",
					"keyspace", old.Info().Name, "old-id", old.ID(), "new-id", k.ID())
			}
		}
	}
	if anyMissed && first.FeatureLevel() < state.FeatureLevelSoftDelete {
		// Raising the feature level is safe, because the new cluster has no other member that could run an
		// older version.
		if err := s.RecordFeatureLevel(state.MaxSupportedFeatureLevel); err != nil {
			return err
		}
		if err := raiseFeatureLevel(first); err != nil {
			return err
		}
	}
	return first.ReconcileGroups(others, time.Now())
}

// findReplacedKeyspace returns the keyspace that the keyspace with ID target is meant to replace, or nil if
// there is none. Such a keyspace rejects writes until the replacement is complete.
func findReplacedKeyspace(target state.KeyspaceID, first *state.Machine, others []*state.Machine) *state.Keyspace {
	for _, m := range append([]*state.Machine{first}, others...) {
		for _, k := range m.Keyspaces() {
			if k.IsFrozenFor(target) {
				return k
			}
		}
	}
	return nil
}

func raiseFeatureLevel(m *state.Machine) error {
	var ids []uint64
	for _, member := range m.Members() {
		ids = append(ids, member.ID)
	}
	index, term := m.AppliedIndexAndTerm()
	out, err := m.Apply([]state.Entry{
		{Index: index + 1, Term: term, Commands: []state.Command{state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, ids)}},
	})
	if err == nil {
		err = out.EntryResults[0].CommandResults[0].Err
	}
	return err
}

// forceSingleMemberGroup makes this member the only member of a group.
func (s *Storage) forceSingleMemberGroup(m *state.Machine, self uint64) error {
	bumped, err := m.RemoveOtherMembers(self)
	if err != nil {
		return err
	}
	if _, err := m.Flush(); err != nil {
		return err
	}
	log := raftgroup.GroupLog(s.WAL, m.Group())
	index, term := m.AppliedIndexAndTerm()
	hard := log.HardState()
	hard.Commit = &index
	if err := s.WAL.Append([]wal.Write{
		{GroupID: log.ID(), ResetTo: &wal.Position{Index: index, Term: term}, HardState: hard},
	}); err != nil {
		return err
	}
	s.opts.Config.Logger.Warn("forced a new cluster with this member as its only member",
		"member", fmt.Sprintf("%x", self), "group", m.Group(), "index", index, "revisions-bumped", bumped)
	return nil
}
