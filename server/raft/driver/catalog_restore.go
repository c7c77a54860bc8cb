package driver

import (
	"context"
	"errors"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// BeginRestore creates the target keyspace that will replace the named one. ProposeImport fills the target
// from a backup, and FinishRestore switches clients to it. As for an import, the caller must call BeginImport
// first.
func (cat *Catalog) BeginRestore(ctx context.Context, caller auth.Identity, name string) (target *state.Keyspace, err error) {
	first := cat.first()
	if err := first.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	source := cat.machine().KeyspaceByName(name)
	if source == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	c := state.NewRestoreKeyspaceCommand(source.ID())
	c.Caller = caller
	if err := first.proposeAndCheckResult(ctx, c); err != nil {
		return nil, err
	}
	if target = cat.machine().ReplacementKeyspace(source.ID()); target == nil {
		return nil, state.ErrKeyspaceNotFound // the restore has already been aborted
	}
	if m := cat.newKeyspaceMove(target, caller); m.targetDriver == nil {
		return target, errGroupNotOpen
	} else if !m.targetDriver.isFirstGroup() {
		return target, m.createTargetKeyspace(ctx)
	}
	return target, nil
}

// FinishRestore replaces the existing keyspace with target, which has been filled from a backup. The revision
// is bumped, so that all revisions that clients have seen before appear to be compacted.
func (cat *Catalog) FinishRestore(ctx context.Context, caller auth.Identity, target *state.Keyspace) error {
	m := cat.newKeyspaceMove(target, caller)
	if m.source == nil || !m.source.IsServable() {
		return state.ErrKeyspaceNotFound
	}
	if m.sourceDriver == nil || m.targetDriver == nil {
		return errGroupNotOpen
	}
	if err := m.sourceDriver.proposeAndCheckResult(ctx, state.NewFreezeKeyspaceCommand(m.source.ID(), target.ID(), true)); err != nil {
		return err
	}
	// Look the source up again, because a Raft snapshot may have replaced the state machine in the meantime.
	source := m.sourceDriver.stateMachine.Load().KeyspaceByID(m.source.ID())
	if source == nil {
		return state.ErrKeyspaceNotFound
	}
	// The keyspace may have been fenced or made a replica since BeginRestore, and the target would be neither.
	if err := source.Replication().CheckWritable(); err != nil {
		return err
	}
	if err := finishImportAndBumpRevision(ctx, m.targetDriver, caller, target.ID(), source.KV().Rev(), source); err != nil {
		return err
	}
	return cat.first().proposeAndCheckResult(ctx, state.NewSwitchKeyspaceCommand(target.ID(), m.raftTermOffsetAfterMove()))
}

// AbortRestore deletes the target of a failed restore, which leaves the source keyspace unchanged.
func (cat *Catalog) AbortRestore(ctx context.Context, target *state.Keyspace) error {
	return cat.first().proposeAndCheckResult(ctx, state.NewAbortImportCommand(target.ID()))
}

// finishImportAndBumpRevision finishes the import of a keyspace, so that it can serve clients. If rev is not 0, it
// first bumps the keyspace's revision above rev, because clients may have seen revisions up to rev under the
// same name. replaced is nil unless the import is an in-place restore.
func finishImportAndBumpRevision(
	ctx context.Context, d *Driver, caller auth.Identity, id state.KeyspaceID, rev int64, replaced *state.Keyspace,
) error {
	c := state.NewFinishImportCommand(id)
	c.Caller = caller
	if rev == 0 {
		return d.proposeAndCheckResult(ctx, c)
	}
	k := d.stateMachine.Load().KeyspaceByID(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	after, err := k.RevisionBumpChunk(rev, replaced)
	if err != nil {
		return err
	}
	last := state.NewImportRowsCommand(id, after)
	last.Caller = caller
	if err := d.proposeAndCheckResult(ctx, last); err != nil {
		return err
	}
	return d.proposeAndCheckResult(ctx, c)
}

var errGroupNotOpen = errors.New("this member has not opened the group yet")

// newKeyspaceMove returns the keyspaceMove for a keyspace restore, which reuses the code for keyspace moves.
// target holds the restored data, and the move's source is the existing keyspace that target will replace.
func (cat *Catalog) newKeyspaceMove(target *state.Keyspace, caller auth.Identity) *keyspaceMove {
	m := &keyspaceMove{catalog: cat, caller: caller, target: target, targetDriver: cat.groups.driverForKeyspace(target)}
	if m.source = cat.groups.lookupKeyspaceInOwningGroup(cat.machine().KeyspaceByID(target.Info().ReplacesID)); m.source != nil {
		m.sourceDriver = cat.groups.driverForKeyspace(m.source)
	}
	return m
}
