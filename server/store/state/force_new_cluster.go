package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
)

// When a new cluster is forced from one member, that member's other Raft groups may be ahead of its first
// group (FirstGroup, which holds the keyspace catalog). They may then hold keyspaces that are missing from
// the first group's catalog, and refer to first-group indexes that do not exist. No other member can supply
// the missing entries, so this file reconciles the groups locally.

// KeyspacesMissingFromCatalog returns the keyspaces of another Raft group that are missing from the catalog of m, the
// first group. It omits unfinished imports.
func (m *Machine) KeyspacesMissingFromCatalog(other *Machine) (missed []*Keyspace) {
	for _, k := range slices.Concat(other.Keyspaces(), other.SoftDeletedKeyspaces()) {
		if k.id > m.lastKeyspaceID && m.softDeletedByID[k.id] == nil && !k.Info().Importing {
			missed = append(missed, k)
		}
	}
	return missed
}

// KeyspacesUndeletedInGroup returns the keyspaces that are soft-deleted in m, the first group, but that another Raft
// group has since undeleted. Some of them may have been deleted again.
func (m *Machine) KeyspacesUndeletedInGroup(other *Machine) (missed []*Keyspace) {
	if at, _ := m.AppliedIndexAndTerm(); other.MinPlacementIndex() <= at { // the other group is not ahead, so it may just have missed the deletion
		return nil
	}
	for _, k := range m.SoftDeletedKeyspaces() {
		again := other.softDeletedByID[k.id]
		if other.keyspacesByID[k.id] != nil || again != nil && again.Info().DeletedAtUnixMillis > k.Info().DeletedAtUnixMillis {
			missed = append(missed, k)
		}
	}
	return missed
}

// ReconcileGroups makes m, the first group, consistent with the other Raft groups after forcing a new
// cluster. Keyspaces whose creation or undeletion m missed become soft-deleted as of now, so they can be
// undeleted and their IDs are not reused. The feature level must be at least FeatureLevelSoftDelete.
//
// A crash in between is harmless if the next start calls ReconcileGroups again. It must not run concurrently
// with any other method.
func (m *Machine) ReconcileGroups(others []*Machine, now time.Time) error {
	for _, o := range others {
		for _, k := range m.KeyspacesUndeletedInGroup(o) {
			if err := m.restartSoftDeleteRetention(k, now); err != nil {
				return err
			}
		}
	}
	if err := m.applyWithoutRaft(m.finishMissedImportCommands(others)); err != nil {
		return fmt.Errorf("open a keyspace whose import is complete in its Raft group: %w", err)
	}
	if err := m.applyWithoutRaft(m.missedDeletionCommands(others)); err != nil {
		return fmt.Errorf("delete a keyspace that its Raft group has already deleted: %w", err)
	}
	softDeletes, err := m.softDeleteMissingKeyspaces(others, now)
	if err == nil {
		err = m.applyWithoutRaft(softDeletes)
	}
	if err != nil {
		return fmt.Errorf("soft-delete a keyspace that is missing from the first Raft group: %w", err)
	}
	last := m.lastKeyspaceID
	for _, o := range others {
		last = max(last, o.highestKeyspaceID())
	}
	if err := m.reserveKeyspaceIDsUpTo(last); err != nil {
		return err
	}
	index, _ := m.AppliedIndexAndTerm()
	for _, o := range others {
		if err := o.lowerMinPlacementIndex(index); err != nil {
			return err
		}
	}
	return nil
}

// restartSoftDeleteRetention restarts the retention period of a soft-deleted keyspace. It writes the catalog row
// directly: no command does this, and undeleting and deleting again would fail if another keyspace has taken
// the name.
func (m *Machine) restartSoftDeleteRetention(k *Keyspace, now time.Time) error {
	i := *k.Info()
	i.DeletedAtUnixMillis = max(i.DeletedAtUnixMillis, now.UnixMilli())
	b := engine.NewBatch()
	putKeyspaceInfo(b, m.keyPrefix, &i)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("extend the retention of soft-deleted keyspace %q: %w", i.Name, err)
	}
	k.catalogEntry.Store(&i)
	return nil
}

// applyWithoutRaft applies commands as if the first group had committed them.
func (m *Machine) applyWithoutRaft(commands []Command) error {
	if len(commands) == 0 {
		return nil
	}
	index, term := m.AppliedIndexAndTerm()
	for i := range commands {
		commands[i].Caller = auth.Identity{User: "root", Revision: m.Auth().Revision()}
	}
	out, err := m.Apply([]Entry{{Index: index + 1, Term: term, Commands: commands}})
	if err != nil {
		return err
	}
	for _, r := range out.EntryResults[0].CommandResults {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// finishMissedImportCommands returns the commands that finish imports and moves whose last step the first group
// missed. Without them, the first group would abort the new keyspace, which may be the only copy by now. A
// keyspace is complete once its own group has opened it.
func (m *Machine) finishMissedImportCommands(others []*Machine) (commands []Command) {
	for _, k := range m.Keyspaces() {
		i, targetGroup := k.Info(), m.machineHostingKeyspace(k, others)
		if targetGroup == nil || targetGroup.KeyspaceByID(k.id) == nil || targetGroup.KeyspaceByID(k.id).Info().Importing {
			continue
		}
		switch source := m.keyspacesByID[i.ReplacesID]; {
		case i.ReplacesID == 0 && i.Importing:
			commands = append(commands, NewFinishImportCommand(k.id))
		case source != nil && source != k: // k is the target of a move or a restore
			sourceGroup := m.machineHostingKeyspace(source, others)
			if sourceGroup == nil || sourceGroup == m && targetGroup == m || sourceGroup.isMoveSourceResumed(source.id, targetGroup.KeyspaceByID(k.id)) {
				continue
			}
			_, sourceTerm := sourceGroup.AppliedIndexAndTerm()
			_, targetTerm := targetGroup.AppliedIndexAndTerm()
			commands = append(commands, NewSwitchKeyspaceCommand(k.id, ComputeRaftTermOffset(sourceTerm+source.Info().RaftTermOffset, targetTerm)))
		}
	}
	return commands
}

// machineHostingKeyspace returns the machine of the Raft group that a catalog entry is placed in, or nil if this member does
// not have that group.
func (m *Machine) machineHostingKeyspace(k *Keyspace, others []*Machine) *Machine {
	if k.Info().Group == 0 {
		return m
	}
	for _, o := range others {
		if o.group == k.Info().Group {
			return o
		}
	}
	return nil
}

// isMoveSourceResumed reports whether the source keyspace id was used again after target was opened to
// replace it, which means that the move or restore was aborted.
func (m *Machine) isMoveSourceResumed(id KeyspaceID, target *Keyspace) bool {
	source := m.KeyspaceByID(id)
	switch {
	case source == nil:
		return m.SoftDeletedKeyspaceByID(id) != nil // otherwise it was deleted because target replaced it
	case source.Info().FrozenForTargetID == target.id:
		return false
	case target.group == m.group: // the freeze came earlier in the same Raft log, so it has been lifted
		return true
	}
	// If this member only missed the command that froze the source, the target has the newer writes.
	return source.kv != nil && source.kv.Rev() > target.kv.Rev()
}

// missedDeletionCommands returns the commands that delete keyspaces which their own Raft group has already deleted;
// a group does that only after the first group. Such a group is either still purging the rows, or has none
// left and has seen a newer state of the first group. The latter also matches a keyspace that was never
// placed, which has no data.
func (m *Machine) missedDeletionCommands(others []*Machine) (commands []Command) {
	at, _ := m.AppliedIndexAndTerm()
	for _, k := range slices.Concat(m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		o := m.machineHostingKeyspace(k, others)
		if o == nil || o == m || o.keyspacesByID[k.id] != nil || o.softDeletedByID[k.id] != nil ||
			o.MinPlacementIndex() <= at && !slices.Contains(o.keyspaceIDsToPurge, k.id) {
			continue
		}
		switch i := k.Info(); {
		case m.softDeletedByID[k.id] != nil:
			commands = append(commands, NewPurgeKeyspaceCommand(i))
		case i.Importing || i.ReplacesID != 0:
			commands = append(commands, NewAbortImportCommand(k.id))
		default:
			commands = append(commands, NewDeleteKeyspaceCommand(k.id))
		}
	}
	return commands
}

// softDeleteMissingKeyspaces adds the missed keyspaces to the first group, and returns the commands that soft-delete
// them.
func (m *Machine) softDeleteMissingKeyspaces(others []*Machine, now time.Time) (commands []Command, err error) {
	var missed []*Keyspace
	for _, o := range others {
		missed = append(missed, m.KeyspacesMissingFromCatalog(o)...)
	}
	// Delete in ID order, so that the newest keyspace with a name is its last owner and can be undeleted
	// under that name.
	slices.SortFunc(missed, func(a, b *Keyspace) int { return cmp.Compare(a.id, b.id) })
	for _, k := range missed {
		entry, err := m.openKeyspaceFromCatalog(KeyspaceInfo{ID: k.id, Name: k.Info().Name, Group: k.group})
		if err != nil {
			return nil, err
		}
		m.keyspacesByID[k.id] = entry // never published to readers
		commands = append(commands, NewSoftDeleteKeyspaceCommand(k.id, k.kv.Rev(), now))
	}
	return commands, nil
}

// highestKeyspaceID returns the highest keyspace ID that the group knows or still has rows for.
func (m *Machine) highestKeyspaceID() (highest KeyspaceID) {
	for _, k := range slices.Concat(m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		highest = max(highest, k.id)
	}
	for _, id := range m.keyspaceIDsToPurge {
		highest = max(highest, id)
	}
	return highest
}

// reserveKeyspaceIDsUpTo marks all keyspace IDs up to last as allocated.
func (m *Machine) reserveKeyspaceIDsUpTo(last KeyspaceID) error {
	if last == m.lastKeyspaceID {
		return nil
	}
	b := engine.NewBatch()
	putLastKeyspaceID(b, m.keyPrefix, last)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("reserve the keyspace IDs used by other Raft groups: %w", err)
	}
	m.lastKeyspaceID = last
	m.publishedLastKeyspaceID.Store(uint32(last))
	return nil
}

// lowerMinPlacementIndex makes the group accept keyspace placements again after forcing a new cluster has
// rolled the first Raft group back to index.
func (m *Machine) lowerMinPlacementIndex(index uint64) error {
	if m.minPlacementIndex.Load() <= index {
		return nil
	}
	b := engine.NewBatch()
	putMinPlacementIndex(b, m.keyPrefix, index)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("reset the minimum index for keyspace placements to index %d of the first Raft group: %w", index, err)
	}
	m.minPlacementIndex.Store(index)
	return nil
}
