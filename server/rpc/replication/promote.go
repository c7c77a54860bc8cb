package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// maxWritePause is how long a promotion attempt may pause writes before it is abandoned and retried. It is below
// requestTimeout, so that the paused requests do not fail.
const maxWritePause = 5 * time.Second

// promote makes the replica writable, or returns nil if that has to wait. A refusal cancels the request. After any
// other error, the next session tries again.
func (s *session) promote(ctx context.Context) error {
	ready, err := s.promoteKeyspaces(ctx)
	if err == nil && !ready {
		return nil
	}
	if err == nil {
		err = s.verifyAndCutOver(ctx)
	}
	if isRefusal(err) {
		s.log.Warn("refused to promote the replica", "reason", err)
		err = s.update(ctx, func(r *state.Replication) error { refusePromotion(r, err); return nil })
	}
	return cmp.Or(err, errSessionEnded)
}

func refusePromotion(r *state.Replication, reason error) {
	endSession(r)
	r.PromotionRequested = false
	r.PromotionError = errorText(reason)
}

func (s *session) verifyAndCutOver(ctx context.Context) error {
	// Everything whose duration depends on the size of the data happens before writes are paused.
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error { return s.syncLeases(ctx, true) }, s.compareHashes,
		func(ctx context.Context) error { return s.syncLeases(ctx, false) }, s.catchUp,
	} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("prepare the promotion: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, maxWritePause)
	defer cancel()
	began := time.Now()
	if err := s.cutOver(ctx); err != nil {
		return fmt.Errorf("promote the replica: %w", err)
	}
	s.log.Info("promoted the replica", "write-pause", time.Since(began).String())
	return nil
}

func (s *session) catchUp(ctx context.Context) error {
	rev, err := s.src.revision(ctx)
	if err != nil && !isFencedError(err) { // a fenced source has stopped where the last poll saw it
		return err
	}
	return s.k.Hub().AwaitRev(ctx, rev)
}

// compareHashes compares HashKV at the source's current revision. The hash depends on the compact revision, so it
// first compacts the replica to the one that the source has used.
func (s *session) compareHashes(ctx context.Context) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	theirs, err := s.hashSource(ctx)
	if err != nil {
		return fmt.Errorf("hash the source: %w", err)
	}
	rev := theirs.Rev
	if err := s.k.Hub().AwaitRev(ctx, rev); err != nil {
		return err
	}
	if err := s.proposeChanges(ctx, state.ReplicaChanges{CompactRev: &theirs.CompactRev}); err != nil {
		return err
	}
	// At the compact revision itself, HashKV may return the hash from before the compaction.
	at := rev
	pacer := pace.New()
	if rev == theirs.CompactRev && rev == s.k.rev() {
		at = 0
	}
	hash, compactRev, currentRev, err := s.k.Keyspace().KV().HashKVInSteps(at, func() error { return pacer.Pause(ctx) })
	switch {
	case err != nil:
		return fmt.Errorf("hash the replica: %w", err)
	case max(compactRev, 0) != max(theirs.CompactRev, 0) || cmp.Or(at, currentRev) != rev:
		return fmt.Errorf("the hashes are not comparable: the source has compacted to revision %d, and the replica to %d",
			theirs.CompactRev, compactRev)
	case hash != theirs.CRC32:
		return refuse("the hashes differ at revision %d: the source has %08x, and the replica %08x; check that the source's members agree "+
			"with each other, then start the replica again and discard its data at revision %d", rev, theirs.CRC32, hash, rev)
	}
	return nil
}

// hashSource returns the source's KV hash. If the source is etcd, the hash is computed from a snapshot: etcd's
// HashKV holds the backend's read lock for the whole scan, which blocks the member's writes for seconds.
func (s *session) hashSource(ctx context.Context) (h mvcc.KVHash, err error) {
	info, err := s.src.updateFences(ctx, &metastorepb.FenceUpdateRequest{})
	if err != nil {
		return h, err
	}
	if isEtcd := info.Keyspace == ""; isEtcd {
		err = s.withSnapshot(ctx, func(file *intake.Snapshot, _ etcdsnap.ResourceRequirements, _ etcdsnap.KeyspaceData) (err error) {
			h, err = file.HashKV()
			return err
		})
		return h, err
	}
	r, err := pb.NewMaintenanceClient(s.src).HashKV(ctx, &pb.HashKVRequest{})
	return mvcc.KVHash{Rev: r.GetHashRevision(), CompactRev: r.GetCompactRevision(), CRC32: r.GetHash()}, err
}

// cutOver pauses forwarded writes, fences the source, applies its last changes and makes the replica writable.
func (s *session) cutOver(ctx context.Context) error {
	var attempt state.Replication
	err := s.update(ctx, func(r *state.Replication) error {
		r.Phase = state.PhasePromoting
		r.Attempts++
		attempt = *r
		return nil
	})
	if err != nil {
		return err
	}
	fenced, err := s.src.updateFences(ctx, &metastorepb.FenceUpdateRequest{Add: attempt.ID + attempt.Attempts})
	if err != nil {
		return fmt.Errorf("fence the source: %w", err)
	}
	// Of two replicas that fence the source at the same time, at least one sees the other's fence.
	if err := checkNoForeignFence(&attempt, fenced.Fences); err != nil {
		return err
	}
	if !slices.Contains(fenced.Fences, attempt.ID+attempt.Attempts) {
		return errors.New("the fence on the source was removed")
	}
	if err := s.k.Hub().AwaitRev(ctx, fenced.Revision); err != nil {
		return fmt.Errorf("wait for revision %d: %w", fenced.Revision, err)
	}
	if err := s.syncLeases(ctx, false); err != nil {
		return err
	}
	if current, err := s.isAuthCurrent(ctx); err != nil || !current {
		return cmp.Or(err, errors.New("the source's users or roles have changed"))
	}
	if attempt.IsStandby() {
		if err := s.checkKeyspacesPromoted(ctx); err != nil {
			return err
		}
	}
	return s.update(ctx, func(r *state.Replication) error {
		r.SyncedAtUnixMillis = time.Now().UnixMilli()
		r.SourceRevision = fenced.Revision
		markPromoted(r, &state.Promotion{SourceFenced: true})
		return nil
	})
}

// markPromoted makes a replica writable, and drops the credentials for its source.
func markPromoted(r *state.Replication, p *state.Promotion) {
	r.Phase = state.PhasePrimary
	r.Promotion = p
	r.Source = nil
	r.Session = 0
	r.PromotionRequested = false
	r.PromotionError = ""
	r.Error = ""
	r.Divergence = ""
	r.KeyspacesSyncedAtUnixMillis = 0
	r.LaggingKeyspaces = nil
}

// promoteKeyspaces requests the promotion of all children, and reports whether it has finished. They must be
// promoted first, because they need this replica's credentials.
func (s *session) promoteKeyspaces(ctx context.Context) (done bool, err error) {
	pending := s.children(s.k)
	allFollowing := true
	for _, k := range pending {
		r := k.replication()
		if reason := cmp.Or(r.PromotionError, r.Divergence); reason != "" {
			return false, refuse("keyspace %s: %s", k.name(), reason)
		}
		if r.Phase != state.PhaseFollowing && r.SyncedAtUnixMillis == 0 && r.Error != "" {
			return false, refuse("keyspace %s has not been copied: %s", k.name(), r.Error)
		}
		allFollowing = allFollowing && r.Phase == state.PhaseFollowing && r.Error == ""
	}
	// Wait for a child that is failing, so that the standby is not left partly promoted.
	for _, k := range pending {
		if allFollowing && !k.replication().PromotionRequested && s.isOwner() {
			if err := setPromotionRequested(ctx, k, true); err != nil {
				return false, err
			}
		}
	}
	return len(pending) == 0, nil
}

// checkKeyspacesPromoted returns an error if the source has created a keyspace during the promotion.
func (s *session) checkKeyspacesPromoted(ctx context.Context) error {
	list, err := s.sourceKeyspaces.list(ctx, s.src)
	if err != nil {
		return err
	}
	for name := range list.byName {
		if k := s.opts.Catalog.FindKeyspace(name); k == nil || !k.IsServable() || k.Replication().IsReplica() ||
			k.Replication().Promotion == nil {
			return fmt.Errorf("the source has a new keyspace, %s", name)
		}
	}
	return nil
}
