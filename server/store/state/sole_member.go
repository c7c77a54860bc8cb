package state

import (
	"fmt"
	"slices"
)

// ForcedClusterRevisionBump, or a multiple of it, is added to the revisions when a forced new cluster drops voters,
// because clients may have seen revisions that only those voters had. It is well below the bump of a restore or a
// forced promotion, so that those still raise the revision after such a recovery.
const ForcedClusterRevisionBump = 200_000_000

// RevisionsLostInBump estimates how many of the revisions up to rev a keyspace has lost, if it is now compacted to
// compactRev: a distance just short of a multiple of the bump suggests that it was bumped from below rev. It is only
// for the bumps that have no mvcc.RevisionBump, such as those of 0.4.0.
func RevisionsLostInBump(rev, compactRev int64) int64 {
	if rest := (compactRev - rev) % ForcedClusterRevisionBump; rest > ForcedClusterRevisionBump/2 {
		return ForcedClusterRevisionBump - rest
	}
	return 0
}

// RemoveOtherMembers makes self the only member of the Raft group, by applying membership changes as if they
// were committed. If that removes a voter, it also bumps the revisions and marks the history as compacted, so
// that watchers relist. A sole voter has every committed entry, and keeps its history.
//
// The bump is in the same engine batch as the removal of the last other voter, so it happens exactly once,
// regardless of crashes and repeated calls. No Raft command can express it, so the caller must then reset the
// Raft log, which makes later members start from a snapshot. Call it on FirstGroup first, and not concurrently
// with any other method.
func (m *Machine) RemoveOtherMembers(self uint64) (bumped bool, err error) {
	index, term := m.AppliedIndexAndTerm()
	var entries []Entry
	add := func(e Entry) {
		index++
		e.Index = index
		e.Term = term
		entries = append(entries, e)
	}
	if m.IsLearner(self) {
		add(Entry{MemberChange: &MemberChange{Kind: PromoteLearner, Member: Member{ID: self}}})
	}
	members := m.ConfState() // Use this group's own membership; m.Members() returns the first group's.
	for _, id := range slices.Concat(members.Learners, members.Voters) {
		if id == self {
			continue
		}
		if len(m.AdditionalGroups()) > 0 {
			// In a cluster with several Raft groups, a member is removed only after it has been marked as leaving.
			add(Entry{Commands: []Command{NewMemberLeaveCommand(id)}})
		}
		add(Entry{MemberChange: &MemberChange{Kind: RemoveMember, Member: Member{ID: id}}})
	}
	if bumped = slices.ContainsFunc(members.Voters, func(id uint64) bool { return id != self }); bumped {
		entries[len(entries)-1].bumpsRevisions = true
	}
	out, err := m.Apply(entries)
	if err != nil {
		return false, err
	}
	for i, e := range out.EntryResults {
		if c := entries[i].MemberChange; e.MemberChangeResult.Err != nil {
			return false, fmt.Errorf("%s %x: %w", c.Kind, c.Member.ID, e.MemberChangeResult.Err)
		}
	}
	return bumped, nil
}

// bumpAllRevisions bumps every keyspace that the group stores, including those that may be undeleted. The member
// may have missed the creation of a keyspace, or all of its data. As after a restore, such keyspaces therefore
// start at no less than PreRestoreMaxRev, which is bumped too.
func (a *applier) bumpAllRevisions() error {
	m := a.machine
	first := a.machine
	if m.group == FirstGroup {
		m.preRestoreMaxRev = max(m.preRestoreMaxRev, a.currentRev) + ForcedClusterRevisionBump
		putPreRestoreMaxRev(a.engineBatch, a.keyPrefix, m.preRestoreMaxRev)
		if err := a.bumpRevision(0); err != nil {
			return err
		}
	} else {
		first = m.firstGroupMachine()
	}
	for _, k := range slices.Concat(m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		if !k.HasKeyStore() {
			continue
		}
		if err := a.applierFor(k).bumpRevision(first.preRestoreMaxRev); err != nil {
			return fmt.Errorf("keyspace %q: %w", k.Info().Name, err)
		}
	}
	return nil
}

// bumpRevision adds ForcedClusterRevisionBump to the keyspace's revision, several times if necessary to reach minRev.
// A replica must keep the revisions of its source, from which it fetches the missing ones again.
func (a *applier) bumpRevision(minRev int64) error {
	if a.replication.IsReplica() {
		return nil
	}
	times := 1 + max(minRev-a.currentRev-1, 0)/ForcedClusterRevisionBump
	bump := times * ForcedClusterRevisionBump
	if err := a.keyspace.KV().RecordBump(a.engineBatch, a.keyPrefix, a.currentRev+bump); err != nil {
		return err
	}
	if err := a.kvWriter.BumpRevision(bump); err != nil {
		return fmt.Errorf("bump revision %d: %w", a.currentRev, err)
	}
	a.announceNewHistory()
	return nil
}
