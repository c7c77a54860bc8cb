package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// maxFences limits the fences of a keyspace.
const maxFences = 64

// UpdateFences serves Fences.Update for a keyspace. The caller must have authorized the request.
func (m *Manager) UpdateFences(
	ctx context.Context, b admin.Backend, request *metastorepb.FenceUpdateRequest,
) (*metastorepb.FenceUpdateResponse, error) {
	k := keyspace{Backend: b}
	err := k.ReadBarrier(ctx)
	if err == nil {
		// The advice has no command, because its reader is connected to the replica's cluster.
		err = m.checkFeatureLevel(ctx, k, "upgrade all members of the source, then finish the upgrade there")
	}
	if err == nil && request.Add|request.Remove != 0 {
		err = k.update(ctx, func(r *state.Replication) error { return changeFences(r, request) })
	}
	if err == nil {
		err = m.ensureIncarnation(ctx)
	}
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	r := k.replication()
	resp := &metastorepb.FenceUpdateResponse{
		Fences: r.Fences, Revision: k.rev(), Keyspace: k.name(), IsReplica: r.IsReplica(),
		Incarnation: m.defaultKeyspace().replication().Incarnation(), KeyspaceId: uint32(k.Keyspace().ID()),
	}
	if r.Promotion != nil && !r.Promotion.Forced && r.Attempts > 0 {
		resp.PromotedWith = r.ID + r.Attempts
	}
	bumps, err := k.Keyspace().KV().RevisionBumps()
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	for _, b := range bumps {
		resp.Bumps = append(resp.Bumps, &metastorepb.RevisionBump{
			FromRevision:    b.FromRev,
			ToRevision:      b.ToRev,
			CompactRevision: b.CompactRev,
		})
	}
	return resp, nil
}

func changeFences(r *state.Replication, request *metastorepb.FenceUpdateRequest) error {
	r.Fences = slices.DeleteFunc(slices.Clone(r.Fences), func(token uint64) bool { return token == request.Remove })
	switch {
	case request.Add == 0:
	case r.IsReplica():
		return errSourceIsReplica
	case len(r.Fences) >= maxFences:
		return fmt.Errorf("the keyspace already has %d fences", maxFences)
	default:
		r.Fences = withFence(r.Fences, request.Add)
	}
	return nil
}

func withFence(fences []uint64, token uint64) []uint64 {
	if slices.Contains(fences, token) {
		return fences
	}
	return append(slices.Clip(fences), token)
}

// ensureIncarnation chooses the cluster's incarnation, if it has none.
func (m *Manager) ensureIncarnation(ctx context.Context) error {
	k := m.defaultKeyspace()
	if k.replication().Incarnation() != 0 {
		return nil
	}
	return k.update(ctx, func(r *state.Replication) error {
		if r.Incarnation() == 0 {
			r.SetIncarnation(1 + rand.Uint64N(1<<62))
		}
		return nil
	})
}

// unfence makes a fenced keyspace writable. The lost replica may have served later revisions, even after a forced
// promotion, so the revision is first bumped by twice as much. Apply bumps it whenever a forced promotion is recorded.
func unfence(ctx context.Context, k keyspace) error {
	promotion := k.replication().Promotion
	steps := []*state.Promotion{nil, {Forced: true}, nil, {Forced: true}, promotion}
	for i, p := range steps {
		err := k.update(ctx, func(r *state.Replication) error {
			switch {
			case !r.IsFenced():
				return errors.New("the keyspace is not fenced")
			case r.IsReplica():
				return errors.New("the keyspace is a replica; unfence its source, or promote it first")
			case i == len(steps)-1:
				r.Fences = nil
			}
			r.Promotion = p
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
