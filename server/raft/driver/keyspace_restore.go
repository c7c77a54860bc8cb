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
func (g *Groups) BeginRestore(ctx context.Context, by auth.Identity, name string) (target *state.Keyspace, err error) {
	first := g.First()
	if err := first.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	source := g.Machine().Find(name)
	if source == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	c := state.RestoreKeyspace(source.ID())
	c.By = by
	if err := first.do(ctx, c); err != nil {
		return nil, err
	}
	if target = g.Machine().Target(source.ID()); target == nil {
		return nil, state.ErrKeyspaceNotFound // the restore has already been aborted
	}
	if m := g.moveTo(target, by); m.to == nil {
		return target, errNoGroup
	} else if !m.to.isFirst() {
		return target, m.place(ctx)
	}
	return target, nil
}

// FinishRestore replaces the source keyspace with the filled target. Clients then find that all revisions
// they have seen are compacted.
func (g *Groups) FinishRestore(ctx context.Context, by auth.Identity, target *state.Keyspace) error {
	m := g.moveTo(target, by)
	if m.source == nil || !m.source.Ready() {
		return state.ErrKeyspaceNotFound
	}
	if m.from == nil || m.to == nil {
		return errNoGroup
	}
	if err := m.from.do(ctx, state.FreezeKeyspace(m.source.ID(), target.ID(), true)); err != nil {
		return err
	}
	source := m.from.machine.Load().FindID(m.source.ID()) // a snapshot may have replaced the state machine
	if source == nil {
		return state.ErrKeyspaceNotFound
	}
	if err := m.to.openAfter(ctx, by, target.ID(), source.KV().Rev()); err != nil {
		return err
	}
	return g.First().do(ctx, state.SwitchKeyspace(target.ID(), m.termBase()))
}

// AbortRestore deletes the target of a failed restore, which leaves the source keyspace unchanged.
func (g *Groups) AbandonRestore(ctx context.Context, target *state.Keyspace) error {
	return g.First().do(ctx, state.AbandonKeyspace(target.ID()))
}

// openAfter opens a filled keyspace for clients. If rev is not 0, clients may have seen revisions up to rev
// under the same name, so the keyspace's revisions continue after rev.
func (h *Host) openAfter(ctx context.Context, by auth.Identity, id state.KeyspaceID, rev int64) error {
	c := state.OpenKeyspace(id)
	c.By = by
	if rev == 0 {
		return h.do(ctx, c)
	}
	k := h.machine.Load().FindID(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	after, err := k.After(rev)
	if err != nil {
		return err
	}
	last := state.FillKeyspace(id, after)
	last.By = by
	if err := h.do(ctx, last); err != nil {
		return err
	}
	return h.do(ctx, c)
}

var errNoGroup = errors.New("this member has not opened the group yet")

// newMove returns the move that replaces a source keyspace with target.
func (g *Groups) moveTo(target *state.Keyspace, by auth.Identity) *move {
	m := &move{g: g, by: by, target: target, to: g.hostOf(target)}
	if m.source = g.withKeys(g.Machine().FindID(target.Info().From)); m.source != nil {
		m.from = g.hostOf(m.source)
	}
	return m
}
