package replication

import (
	"context"
	"errors"
	"fmt"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

var errNoData = errors.New("the replica cannot be promoted, because it has no complete copy of its source's data")

// hasCompleteCopy reports whether a replica has all data of its source as of some revision. One that was started again
// keeps the data of its earlier source until it loads, but a tenant that a standby has just created has none.
func hasCompleteCopy(k keyspace, r *state.Replication) bool {
	if isRestarting := r.Phase == state.PhaseStarting && !r.Cancelable; isRestarting {
		return k.tenant == nil || k.Keyspace().KV().RowBytes() > 0
	}
	return r.Phase == state.PhaseFollowing || r.Phase == state.PhasePromoting
}

// forcedKeyspace is a keyspace that was promoted by force, with its former source.
type forcedKeyspace struct {
	keyspace
	source *state.ReplicaSource
}

// forcePromotion promotes k and those of its children that have data, without their source. Unless detach is set, it
// then tries to fence the source.
func (m *Manager) forcePromotion(ctx context.Context, k keyspace, detach bool) error {
	r := k.replication()
	all := m.children(k)
	var config *state.ReplicaSource
	switch {
	case !r.IsReplica(): // children remain if they had no data, or if 0.3.0 had lost track of them
		if err := checkPromoted(r); err != nil {
			return err
		}
	case !hasCompleteCopy(k, r) && len(all) > 0:
		return fmt.Errorf("%w; promote its other keyspaces by name", errNoData)
	case !hasCompleteCopy(k, r):
		return errNoData
	default:
		all = append(all, k)
		config, _ = m.sourceConfig(r) // without a configuration, the source is not fenced
	}
	for _, c := range all {
		if detach && c.replication().PromotionRequested {
			return errors.New("a promotion is in progress and may have fenced the source; abort it first")
		}
	}
	var promoted []forcedKeyspace
	for _, c := range all {
		p := forcedKeyspace{keyspace: c}
		err := c.update(ctx, func(r *state.Replication) error {
			if p.source = r.Source; !hasCompleteCopy(c, r) {
				return errNoData
			}
			r.Attempts++
			r.SyncedAtUnixMillis = m.syncedAt(c.name(), r)
			markPromoted(r, &state.Promotion{Forced: true, Detached: detach})
			return nil
		})
		switch {
		case err == nil:
			promoted = append(promoted, p)
		case c.id() == k.id():
			return err
		case !errors.Is(err, errNoData) && ignoreDeleted(err) != nil:
			return err
		}
	}
	if detach {
		m.opts.Logger.Warn("detached the replica from its source", "keyspace", k.name())
	} else if config != nil {
		m.opts.Logger.Warn("promoted the replica by force", "keyspace", k.name(), "fencing-error", fenceSource(ctx, config, promoted))
	}
	return nil
}

func fenceSource(ctx context.Context, config *state.ReplicaSource, promoted []forcedKeyspace) error {
	connectCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	src, err := connect(connectCtx, config, 0)
	if err != nil {
		return err
	}
	defer src.close()
	for _, k := range promoted {
		err = errors.Join(err, k.fenceSource(ctx, src))
	}
	return err
}

func (k forcedKeyspace) fenceSource(ctx context.Context, src *source) (err error) {
	if c := k.source; src.clusterID != c.ClusterID {
		if src, err = src.withKeyspace(ctx, c.Keyspace); err != nil {
			return err
		} else if src.clusterID != c.ClusterID {
			return errDifferentCluster(src.clusterID, c.ClusterID)
		}
	}
	r := k.replication()
	info, err := src.updateFences(ctx, &metastorepb.FenceUpdateRequest{Add: r.ID + r.Attempts})
	if err != nil {
		return err
	}
	return k.update(ctx, func(r *state.Replication) error {
		if r.Promotion != nil {
			r.Promotion = &state.Promotion{Revision: r.Promotion.Revision, Forced: true, SourceFenced: true}
			for _, token := range fencesToCopy(r, info) { // those since the last poll
				r.Fences = withFence(r.Fences, token)
			}
		}
		return nil
	})
}
