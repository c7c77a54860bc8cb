package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

const (
	// idlePollInterval is how often an idle keyspace of a standby polls, in case a change has escaped the digest.
	idlePollInterval = 10 * time.Minute
	// maxConcurrentLeaseReads limits the LeaseTimeToLive requests in flight.
	maxConcurrentLeaseReads = 64
	maxLeasesPerCommand     = 4096
)

// pollAndPromote keeps the replica's metadata current, and promotes the replica on request. A failed poll does not
// interrupt the events, but keeps the replica from being promoted.
func (s *session) pollAndPromote(ctx context.Context) error {
	for {
		digest := s.k.replication().SourceDigest
		rev := s.k.rev()
		polledAt := time.Now()
		err := s.syncMetadata(ctx)
		if ctx.Err() != nil || isAuthError(err) || errors.Is(err, errSourceIsReplica) || errors.Is(err, errSourceReplaced) {
			return cmp.Or(ctx.Err(), err)
		}
		s.recordError(ctx, err)
		if err == nil && s.k.replication().PromotionRequested {
			if err := s.promote(ctx); err != nil {
				return err
			}
		}
		next := time.Now().Add(metadataPollInterval)
		if errors.Is(err, errSnapshotRejected) {
			next = time.Now().Add(refusalRetryDelay)
		}
		for wait := true; wait; {
			if err := sleep(ctx, pollInterval); err != nil {
				return err
			}
			isIdle := err == nil && s.k.rev() == rev && s.isIdle(digest) && time.Since(polledAt) < idlePollInterval
			if isPollDue := !isIdle && !time.Now().Before(next); isPollDue {
				break
			}
			wait = err != nil || !s.k.replication().PromotionRequested
		}
	}
}

// isIdle reports whether the standby has seen no change of this keyspace on the source since it recorded digest.
// Fences can come and go between two digests, so a keyspace that has to do with any keeps polling.
func (s *session) isIdle(digest uint64) bool {
	r := s.k.replication()
	return digest != 0 && digest == r.SourceDigest && r.Attempts == 0 && !r.IsFenced() && s.isTrackedByStandby()
}

func (s *session) syncMetadata(ctx context.Context) error {
	r := s.k.replication()
	rev := s.k.rev()
	if r.Session != s.id {
		return errSessionEnded
	}
	info, err := removeOwnFences(ctx, s.src, r)
	if err != nil {
		return err
	}
	if info.Revision < rev || info.PromotedWith != s.sourcePromotedWith {
		return errSourceReplaced
	}
	if err := s.k.Hub().AwaitRev(ctx, info.Revision); err != nil {
		return err
	}
	if err := s.recordSourceState(ctx, info); err != nil {
		return err
	}
	if err := checkNoForeignFence(s.k.replication(), info.Fences); err != nil {
		return err
	}
	err = errors.Join(s.syncCompaction(ctx), s.syncLeases(ctx, false), s.syncAuth(ctx))
	if r.IsStandby() {
		err = errors.Join(err, s.followKeyspaces(ctx, info.Incarnation))
	}
	return err
}

// recordSourceState copies the identity and the fences of a source whose revision the replica has reached.
func (s *session) recordSourceState(ctx context.Context, info *metastorepb.FenceUpdateResponse) error {
	r := s.k.replication()
	fences := fencesToCopy(r, info)
	if r.SourceIncarnation == info.Incarnation && r.SourceKeyspaceID == info.KeyspaceId && slices.Equal(r.Fences, fences) {
		return nil
	}
	return s.update(ctx, func(r *state.Replication) error {
		r.SourceIncarnation = info.Incarnation
		r.SourceKeyspaceID = info.KeyspaceId
		r.Fences = fences
		return nil
	})
}

// fencesToCopy returns the fences that must keep a replica from accepting writes after its promotion. Those of etcd
// are not among them, because they cannot be told from the alarms of a corrupt cluster.
func fencesToCopy(r *state.Replication, info *metastorepb.FenceUpdateResponse) []uint64 {
	if isEtcd := info.Keyspace == ""; isEtcd {
		return nil
	}
	return foreignFences(r, info.Fences)
}

// removeOwnFences removes the fences of abandoned promotion attempts, and returns the source's state. r must be
// from a time at which the replica was not in state.PhasePromoting. Later attempts have higher tokens, so a delayed
// call cannot remove a fence that matters.
func removeOwnFences(ctx context.Context, src *source, r *state.Replication) (*metastorepb.FenceUpdateResponse, error) {
	for request := new(metastorepb.FenceUpdateRequest); ; {
		info, err := src.updateFences(ctx, request)
		if err != nil {
			return nil, fmt.Errorf("update the source's fences: %w", err)
		}
		if info.IsReplica {
			return nil, errSourceIsReplica
		}
		i := slices.IndexFunc(info.Fences, func(token uint64) bool { return isOwnFence(r, token) && token != request.Remove })
		if i < 0 {
			return info, nil
		}
		request.Remove = info.Fences[i]
	}
}

var errSourceIsReplica = errors.New("the source is itself a replica; follow its primary instead")

// syncCompaction compacts the replica to the source's compact revision.
func (s *session) syncCompaction(ctx context.Context) error {
	compactRev, err := s.src.compactRevisionAbove(ctx, max(s.k.Keyspace().KV().CompactRev(), 1))
	if err != nil || compactRev == 0 {
		return err
	}
	return s.proposeChanges(ctx, state.ReplicaChanges{CompactRev: &compactRev})
}

// syncLeases adds the leases that only the source has, and removes those that it no longer has. If checkTTLs is
// set, it also compares all TTLs, which differ if a lease was granted again with the same ID.
func (s *session) syncLeases(ctx context.Context, checkTTLs bool) error {
	leases := s.k.Keyspace().Leases()
	// List the local leases first, so that one that is missing from the source's list must have been revoked.
	local := leases.ListIDs()
	// etcd lists its leases without a linearizable read.
	if _, err := s.src.revision(ctx); err != nil && !isFencedError(err) {
		return err
	}
	r, err := pb.NewLeaseClient(s.src).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return fmt.Errorf("list the source's leases: %w", err)
	}
	listed := make(map[lease.ID]bool, len(r.Leases))
	var missing []lease.ID
	for _, l := range r.Leases {
		id := lease.ID(l.ID)
		if _, known := leases.Lookup(id); !known || checkTTLs {
			missing = append(missing, id)
		}
		listed[id] = true
	}
	if err := s.checkLeaseCount(len(listed)); err != nil {
		return err
	}
	fetched, err := s.src.fetchLeases(ctx, missing)
	if err != nil {
		return err
	}
	fetched = slices.DeleteFunc(fetched, func(l lease.Lease) bool { have, _ := leases.Lookup(l.ID); return have == l })
	for ids := range slices.Chunk(slices.DeleteFunc(local, func(id lease.ID) bool {
		return listed[id] || leases.KeyCount(id) > 0
	}), maxLeasesPerCommand) {
		if err := s.proposeChanges(ctx, state.ReplicaChanges{RevokedLeases: ids}); err != nil {
			return err
		}
	}
	return s.proposeLeases(ctx, fetched)
}

func (s *session) proposeLeases(ctx context.Context, all []lease.Lease) error {
	for leases := range slices.Chunk(all, maxLeasesPerCommand) {
		if err := s.proposeChanges(ctx, state.ReplicaChanges{Leases: leases}); err != nil {
			return err
		}
	}
	return nil
}

// fetchLeases returns the granted TTLs of those leases that still exist.
func (s *source) fetchLeases(ctx context.Context, ids []lease.ID) ([]lease.Lease, error) {
	leases := make([]lease.Lease, len(ids))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentLeaseReads)
	for i, id := range ids {
		g.Go(func() error {
			r, err := pb.NewLeaseClient(s).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: int64(id)})
			leases[i] = lease.Lease{ID: id, TTLSeconds: r.GetGrantedTTL()}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, fmt.Errorf("read the source's leases: %w", err)
	}
	return slices.DeleteFunc(leases, func(l lease.Lease) bool { return l.TTLSeconds <= 0 || l.ID == 0 }), nil
}

// isAuthCurrent reports whether the replica has the source's users and roles.
func (s *session) isAuthCurrent(ctx context.Context) (bool, error) {
	r, err := pb.NewAuthClient(s.src).AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return false, fmt.Errorf("read the source's auth status: %w", err)
	}
	local := s.k.Keyspace().Auth()
	return local.Enabled() == r.Enabled && local.Revision() == max(r.AuthRevision, 1), nil
}

// syncAuth copies the users and roles after a change. It needs a snapshot, because no other RPC of etcd returns
// password hashes.
func (s *session) syncAuth(ctx context.Context) error {
	if current, err := s.isAuthCurrent(ctx); err != nil || current {
		return err
	}
	s.log.Info("the source's users or roles have changed; copying them from a snapshot")
	return s.withSnapshot(ctx, func(_ *intake.Snapshot, _ etcdsnap.ResourceRequirements, data etcdsnap.KeyspaceData) error {
		return s.proposeAuth(ctx, data)
	})
}

func (s *session) proposeAuth(ctx context.Context, d etcdsnap.KeyspaceData) error {
	c, err := state.NewReplicaAuthCommand(s.id, d.AuthEnabled, d.AuthRevision, d.Users, d.Roles)
	if err != nil {
		return err
	}
	return s.k.propose(ctx, c)
}
