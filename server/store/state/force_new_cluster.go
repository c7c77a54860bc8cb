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

// KeyspacesMissingFromCatalog returns the keyspaces that another Raft group stores but that are missing from
// m's keyspace catalog. m must be the machine of FirstGroup. Unfinished imports are omitted.
func (m *Machine) KeyspacesMissingFromCatalog(other *Machine) (missed []*Keyspace) {
	for _, k := range slices.Concat(other.Keyspaces(), other.SoftDeletedKeyspaces()) {
		if k.id > m.lastKeyspaceID && m.softDeletedByID[k.id] == nil && !k.Stage().IsFilling() {
			missed = append(missed, k)
		}
	}
	return missed
}

// KeyspacesUndeletedInGroup returns the keyspaces that are soft-deleted in m's catalog, but that another Raft
// group has since undeleted. Some of them may have been deleted again. m must be the machine of FirstGroup.
func (m *Machine) KeyspacesUndeletedInGroup(other *Machine) (missed []*Keyspace) {
	if at, _ := m.AppliedIndexAndTerm(); other.MinPlacementIndex() <= at {
		// The other Raft group is not ahead of m's keyspace catalog, so m cannot have missed an undeletion. A
		// keyspace that is soft-deleted in m but live in that group is only waiting for the deletion to be
		// applied there.
		return nil
	}
	for _, k := range m.SoftDeletedKeyspaces() {
		again := other.softDeletedByID[k.id]
		deletedAgain := again != nil && again.Info().DeletedAtUnixMillis > k.Info().DeletedAtUnixMillis
		if other.keyspacesByID[k.id] != nil || deletedAgain {
			missed = append(missed, k)
		}
	}
	return missed
}

// ReconcileGroups makes the keyspace catalog of m, the machine of FirstGroup, consistent with the other Raft
// groups after forcing a new cluster. Keyspaces whose creation or undeletion m missed become soft-deleted as
// of now, so they can be undeleted and their IDs are not reused. The feature level must be at least
// FeatureLevelSoftDelete.
//
// A crash during the call is harmless if the next start calls ReconcileGroups again. It must not run
// concurrently with any other method.
func (m *Machine) ReconcileGroups(others []*Machine, now time.Time) error {
	for _, o := range others {
		for _, k := range m.KeyspacesUndeletedInGroup(o) {
			if err := m.restartSoftDeleteRetention(k, now); err != nil {
				return err
			}
		}
	}
	if err := m.applyWithoutRaft(m.commandsForMissedImports(others)); err != nil {
		return fmt.Errorf("mark finished keyspace imports as complete in the keyspace catalog: %w", err)
	}
	if err := m.applyWithoutRaft(m.commandsForMissedDeletions(others)); err != nil {
		return fmt.Errorf("remove deleted keyspaces from the keyspace catalog: %w", err)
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
		if err := o.applyWithoutRaft(m.commandsForMissedPlacements(o)); err != nil {
			return fmt.Errorf("create the keyspaces that are missing from group %d: %w", o.group, err)
		}
	}
	return nil
}

// commandsForMissedPlacements returns the commands that create the keyspaces of m's catalog that another Raft
// group should store but lacks. That group's leader would create them too, but only after RemoveOtherMembers has
// bumped the revisions.
func (m *Machine) commandsForMissedPlacements(o *Machine) (commands []Command) {
	at, _ := m.AppliedIndexAndTerm()
	for _, k := range slices.Concat(m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		if k.Info().Group == o.group && o.keyspacesByID[k.id] == nil && o.softDeletedByID[k.id] == nil {
			commands = append(commands, NewPlaceKeyspaceCommand(at, k.Info()))
		}
	}
	return commands
}

// restartSoftDeleteRetention restarts the retention period of a soft-deleted keyspace. There is no Raft
// command for this, so it writes the catalog row directly. It cannot simply undelete and delete the keyspace
// again, because another keyspace may have taken the name.
func (m *Machine) restartSoftDeleteRetention(k *Keyspace, now time.Time) error {
	i, err := k.Info().transition(keyspaceChange{event: eventRestartRetention, deletedAtUnixMillis: now.UnixMilli()})
	if err != nil {
		return err
	}
	b := engine.NewBatch()
	putKeyspaceInfo(b, m.keyPrefix, i)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("extend the retention of soft-deleted keyspace %q: %w", i.Name, err)
	}
	k.catalogEntry.Store(i)
	return nil
}

// applyWithoutRaft applies commands as the root user, as if Raft had committed them in the next entry.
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

// commandsForMissedImports returns the commands that mark imports and moves as finished in m's keyspace
// catalog, if they have already finished in the Raft group that stores the keyspace. Without these commands,
// the operation would be aborted and the new keyspace deleted, although it may be the only remaining copy of
// the data.
func (m *Machine) commandsForMissedImports(others []*Machine) (commands []Command) {
	for _, k := range m.Keyspaces() {
		i := k.Info()
		targetGroup := m.machineHostingKeyspace(k, others)
		if targetGroup == nil || targetGroup.KeyspaceByID(k.id) == nil || targetGroup.KeyspaceByID(k.id).Stage().IsFilling() {
			continue
		}
		switch source := m.keyspacesByID[i.ReplacesID]; {
		case i.Stage() == StageImporting:
			commands = append(commands, NewFinishImportCommand(k.id))
		case source != nil && source != k: // k is the target of a move or a restore
			sourceGroup := m.machineHostingKeyspace(source, others)
			bothInThisGroup := sourceGroup == m && targetGroup == m
			if sourceGroup == nil || bothInThisGroup {
				continue
			}
			if sourceGroup.wasMoveAborted(source.id, targetGroup.KeyspaceByID(k.id)) {
				// Record the abort now, because the revisions that show it are about to be bumped.
				commands = append(commands, NewAbortImportCommand(k.id))
				continue
			}
			_, sourceTerm := sourceGroup.AppliedIndexAndTerm()
			_, targetTerm := targetGroup.AppliedIndexAndTerm()
			commands = append(commands,
				NewSwitchKeyspaceCommand(k.id, ComputeRaftTermOffset(sourceTerm+source.Info().RaftTermOffset, targetTerm)))
		}
	}
	return commands
}

// machineHostingKeyspace returns the state machine of the Raft group that stores k's data, or nil if this
// member does not have that group.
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

// wasMoveAborted reports whether the move or restore of keyspace id into target was aborted after the data
// had been copied. That is the case if the source keyspace has since accepted writes or been soft-deleted.
func (m *Machine) wasMoveAborted(id KeyspaceID, target *Keyspace) bool {
	source := m.KeyspaceByID(id)
	switch {
	case source == nil:
		// A completed move deletes the source keyspace permanently, so a soft-deleted source means that the
		// move was aborted.
		return m.SoftDeletedKeyspaceByID(id) != nil
	case source.Info().FrozenForTargetID == target.id:
		return false
	case target.group == m.group:
		// The source and target keyspaces share a Raft log, in which the source was frozen (made read-only)
		// before the import into the target finished. The source is writable now, so the move or restore must
		// have been aborted.
		return true
	}
	// The source keyspace may look writable only because this member missed the command that froze it. The
	// source has really accepted new writes only if its revision is higher than the target's.
	return source.KV() != nil && source.KV().Rev() > target.KV().Rev()
}

// commandsForMissedDeletions returns the commands that remove stale entries from m's keyspace catalog. An
// entry is stale if the Raft group that stored the keyspace has already deleted the data. Data is deleted
// only after its catalog entry, so m must have missed the deletion of that entry.
//
// The data counts as deleted if the group is still purging it, or if the group lacks the keyspace and has
// seen a newer catalog than m's. The second case also matches a keyspace that was never created in its group,
// which has no data to lose.
func (m *Machine) commandsForMissedDeletions(others []*Machine) (commands []Command) {
	at, _ := m.AppliedIndexAndTerm()
	for _, k := range slices.Concat(m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		o := m.machineHostingKeyspace(k, others)
		if o == nil || o == m {
			continue
		}
		isStored := o.keyspacesByID[k.id] != nil || o.softDeletedByID[k.id] != nil
		if isStored {
			continue
		}
		sawNewerCatalog := o.MinPlacementIndex() > at
		if !sawNewerCatalog && !slices.Contains(o.keyspaceIDsToPurge, k.id) {
			continue
		}
		switch i := k.Info(); {
		case m.softDeletedByID[k.id] != nil:
			commands = append(commands, NewPurgeKeyspaceCommand(i))
		case i.Stage().IsProvisional():
			commands = append(commands, NewAbortImportCommand(k.id))
		default:
			commands = append(commands, NewDeleteKeyspaceCommand(k.id))
		}
	}
	return commands
}

// softDeleteMissingKeyspaces finds the keyspaces that other Raft groups store but that are missing from m's
// keyspace catalog. It adds them to m and returns the commands that soft-delete them.
func (m *Machine) softDeleteMissingKeyspaces(others []*Machine, now time.Time) (commands []Command, err error) {
	var missed []*Keyspace
	for _, o := range others {
		missed = append(missed, m.KeyspacesMissingFromCatalog(o)...)
	}
	// Delete in ID order. If several keyspaces had the same name, the newest is then deleted last, and only
	// the one deleted last can be undeleted under that name.
	slices.SortFunc(missed, func(a, b *Keyspace) int { return cmp.Compare(a.id, b.id) })
	for _, k := range missed {
		entry, err := m.openKeyspaceFromCatalog(KeyspaceInfo{ID: k.id, Name: k.Info().Name, Group: k.group})
		if err != nil {
			return nil, err
		}
		// Add the keyspace only to the map that the soft-delete command uses. Leave it out of m.catalog, so
		// that clients cannot find it.
		m.keyspacesByID[k.id] = entry
		commands = append(commands, NewSoftDeleteKeyspaceCommand(k.id, k.KV().Rev(), now))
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

// reserveKeyspaceIDsUpTo marks all keyspace IDs up to and including the given one as allocated.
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

// lowerMinPlacementIndex lowers MinPlacementIndex to index. It is needed when forcing a new cluster has
// rolled the first Raft group back to that index. This group would otherwise reject all commands that create
// keyspaces as stale.
func (m *Machine) lowerMinPlacementIndex(index uint64) error {
	if m.minPlacementIndex.Load() <= index {
		return nil
	}
	b := engine.NewBatch()
	putMinPlacementIndex(b, m.keyPrefix, index)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("reset the minimum Raft index required of keyspace placement commands to %d: %w", index, err)
	}
	m.minPlacementIndex.Store(index)
	return nil
}
