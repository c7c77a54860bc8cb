package driver

import (
	"context"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

// minObservedDeletionAge is how long the leader must have observed a soft deletion before the keyspace can
// expire. Deletions are timestamped with a leader's wall clock, which may be wrong. This duration is measured
// with the monotonic clock of the running process instead.
const minObservedDeletionAge = 6 * time.Hour

// deletionObserver records when this member first observed each soft deletion.
type deletionObserver struct {
	mu        sync.Mutex
	firstSeen map[deletionKey]time.Time
}

type deletionKey struct {
	id        state.KeyspaceID
	deletedAt int64
}

func deletionKeyOf(k *state.Keyspace) deletionKey { return deletionKey{k.ID(), k.Info().DeletedAt} }

// observe takes all soft-deleted keyspaces, and returns for how long this member has observed each deletion.
func (s *deletionObserver) observe(all []*state.Keyspace, now time.Time) (observedFor []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.firstSeen
	s.firstSeen = make(map[deletionKey]time.Time, len(all))
	for _, k := range all {
		since, known := old[deletionKeyOf(k)]
		if !known {
			since = now
		}
		s.firstSeen[deletionKeyOf(k)] = since
		observedFor = append(observedFor, now.Sub(since))
	}
	return observedFor
}

// PurgeSoftDeleted permanently deletes at most one soft-deleted keyspace: one whose retention has expired
// according to the leader of the first group or, if this member is low on space, the one that was deleted
// first. It is called periodically.
func (g *Groups) PurgeSoftDeleted(ctx context.Context, lowOnSpace bool) (purged bool, err error) {
	all, first := g.Machine().SoftDeleted(), g.First()
	if len(all) == 0 {
		return false, nil
	}
	now := first.cfg.Runtime.Now()
	next, expired := findExpired(all, g.deletions.observe(all, now), now)
	if expired = expired && first.replica.Status().IsLeader(); !expired {
		if !lowOnSpace || g.isReclaimingSpace() {
			return false, nil
		}
		next = all[0].Info()
	}
	if err := first.execute(ctx, state.PurgeKeyspace(next)); err != nil {
		return false, err
	}
	age := now.Sub(time.UnixMilli(next.DeletedAt))
	first.cfg.Logger.Info("purged a soft-deleted keyspace; it can no longer be undeleted", "keyspace", next.Name, "id", next.ID, "deleted-for", age.String(), "made-room", !expired)
	return true, nil
}

// findExpired returns a soft-deleted keyspace whose retention has expired. It checks all of them, because a
// wrong clock may have given an earlier deletion a later timestamp. observedFor holds how long each deletion
// has been observed.
func findExpired(all []*state.Keyspace, observedFor []time.Duration, now time.Time) (i *state.KeyspaceInfo, found bool) {
	for n, k := range all {
		age := now.Sub(time.UnixMilli(k.Info().DeletedAt))
		if observedFor[n] >= SoftDeleteRetention || age >= SoftDeleteRetention && observedFor[n] >= minObservedDeletionAge {
			return k.Info(), true
		}
	}
	return nil, false
}

// isReclaimingSpace reports whether this member is still removing the rows of deleted keyspaces.
func (g *Groups) isReclaimingSpace() bool {
	catalog := g.Machine()
	for _, d := range g.All() {
		m := d.machine.Load()
		if m.Purging() {
			return true
		}
		for _, k := range slices.Concat(m.SoftDeleted(), m.Keyspaces()) {
			if catalog.Deleted(k.ID()) { // its group is about to apply the deletion
				return true
			}
		}
	}
	return false
}
