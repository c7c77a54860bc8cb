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
func (g *Groups) BeginRestore(ctx context.Context, caller auth.Identity, name string) (target *state.Keyspace, err error) {
	first := g.First()
	if err := first.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	source := g.Machine().Find(name)
	if source == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	c := state.RestoreKeyspace(source.ID())
	c.Caller = caller
	if err := first.execute(ctx, c); err != nil {
		return nil, err
	}
	if target = g.Machine().Target(source.ID()); target == nil {
		return nil, state.ErrKeyspaceNotFound // the restore has already been aborted
	}
	if m := g.newMove(target, caller); m.to == nil {
		return target, errGroupNotOpen
	} else if !m.to.isFirst() {
		return target, m.createTarget(ctx)
	}
	return target, nil
}

// FinishRestore replaces the source keyspace with the filled target. Clients then find that all revisions
// they have seen are compacted.
func (g *Groups) FinishRestore(ctx context.Context, caller auth.Identity, target *state.Keyspace) error {
	m := g.newMove(target, caller)
	if m.source == nil || !m.source.Ready() {
		return state.ErrKeyspaceNotFound
	}
	if m.from == nil || m.to == nil {
		return errGroupNotOpen
	}
	if err := m.from.execute(ctx, state.FreezeKeyspace(m.source.ID(), target.ID(), true)); err != nil {
		return err
	}
	source := m.from.machine.Load().FindID(m.source.ID()) // a snapshot may have replaced the state machine
	if source == nil {
		return state.ErrKeyspaceNotFound
	}
	if err := m.to.openAfter(ctx, caller, target.ID(), source.KV().Rev()); err != nil {
		return err
	}
	return g.First().execute(ctx, state.SwitchKeyspace(target.ID(), m.termBase()))
}

// AbortRestore deletes the target of a failed restore, which leaves the source keyspace unchanged.
func (g *Groups) AbortRestore(ctx context.Context, target *state.Keyspace) error {
	return g.First().execute(ctx, state.AbortImport(target.ID()))
}

// openAfter opens a filled keyspace for clients. If rev is not 0, clients may have seen revisions up to rev
// under the same name, so the keyspace's revisions continue after rev.
func (d *Driver) openAfter(ctx context.Context, caller auth.Identity, id state.KeyspaceID, rev int64) error {
	c := state.FinishImport(id)
	c.Caller = caller
	if rev == 0 {
		return d.execute(ctx, c)
	}
	k := d.machine.Load().FindID(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	after, err := k.RevisionBumpChunk(rev)
	if err != nil {
		return err
	}
	last := state.ImportRows(id, after)
	last.Caller = caller
	if err := d.execute(ctx, last); err != nil {
		return err
	}
	return d.execute(ctx, c)
}

var errGroupNotOpen = errors.New("this member has not opened the group yet")

// newKeyspaceMove returns the keyspaceMove that replaces a source keyspace with target.
func (g *Groups) newMove(target *state.Keyspace, caller auth.Identity) *move {
	m := &move{groups: g, caller: caller, target: target, to: g.driverOf(target)}
	if m.source = g.resolve(g.Machine().FindID(target.Info().Replaces)); m.source != nil {
		m.from = g.driverOf(m.source)
	}
	return m
}
