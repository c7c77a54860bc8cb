package driver

import (
	"context"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

// minSoftDeleteAgeBeforePurge is how long the leader must itself have known of a keyspace's soft deletion before
// it purges the keyspace. This guards against a premature purge if the deletion's wall-clock timestamp is
// wrong, because this duration is measured with the monotonic clock.
const minSoftDeleteAgeBeforePurge = 6 * time.Hour

// softDeletionTracker records when this member first observed each soft deletion.
type softDeletionTracker struct {
	mu             sync.Mutex
	firstSeenTimes map[softDeletionKey]time.Time
}

type softDeletionKey struct {
	keyspaceID state.KeyspaceID
	deletedAt  int64
}

func newSoftDeletionKey(k *state.Keyspace) softDeletionKey {
	return softDeletionKey{k.ID(), k.Info().DeletedAtUnixMillis}
}

// observeDeletions records when this member first saw each soft-deleted keyspace, and returns for each
// element of all how long ago that was. all must list every soft-deleted keyspace.
func (s *softDeletionTracker) observeDeletions(all []*state.Keyspace, now time.Time) (observedFor []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.firstSeenTimes
	s.firstSeenTimes = make(map[softDeletionKey]time.Time, len(all))
	for _, k := range all {
		since, known := old[newSoftDeletionKey(k)]
		if !known {
			since = now
		}
		s.firstSeenTimes[newSoftDeletionKey(k)] = since
		observedFor = append(observedFor, now.Sub(since))
	}
	return observedFor
}

// PurgeSoftDeleted permanently deletes at most one soft-deleted keyspace, and is called periodically. The
// leader of the first Raft group purges a keyspace whose retention period has expired. In addition, any
// member that is low on space purges the keyspace that was deleted first.
func (cat *Catalog) PurgeSoftDeleted(ctx context.Context, lowOnSpace bool) (purged bool, err error) {
	all := cat.machine().SoftDeletedKeyspaces()
	first := cat.first()
	if len(all) == 0 {
		return false, nil
	}
	now := first.cfg.Runtime.Now()
	next, expired := findExpiredSoftDeletion(all, cat.softDeletions.observeDeletions(all, now), now)
	if expired = expired && first.raftGroup.Status().IsLeader(); !expired {
		if !lowOnSpace || cat.isReclaimingSpace() {
			return false, nil
		}
		next = all[0].Info()
	}
	if err := first.proposeAndCheckResult(ctx, state.NewPurgeKeyspaceCommand(next)); err != nil {
		return false, err
	}
	age := now.Sub(time.UnixMilli(next.DeletedAtUnixMillis))
	first.cfg.Logger.Info("purged a soft-deleted keyspace; it can no longer be undeleted", "keyspace", next.Name, "id",
		next.ID, "deleted-for", age.String(), "made-room", !expired)
	return true, nil
}

// findExpiredSoftDeletion returns a soft-deleted keyspace whose retention period has expired. It checks all
// of them, not only the oldest, because a wrong clock may have given an earlier deletion a later timestamp.
// observedFor[n] is how long this member has known of the deletion of all[n].
func findExpiredSoftDeletion(all []*state.Keyspace, observedFor []time.Duration, now time.Time) (i *state.KeyspaceInfo, found bool) {
	for n, k := range all {
		age := now.Sub(time.UnixMilli(k.Info().DeletedAtUnixMillis))
		expiredByTimestamp := age >= SoftDeleteRetention && observedFor[n] >= minSoftDeleteAgeBeforePurge
		if observedFor[n] >= SoftDeleteRetention || expiredByTimestamp {
			return k.Info(), true
		}
	}
	return nil, false
}

// isReclaimingSpace reports whether this member is still removing the rows of deleted keyspaces.
func (cat *Catalog) isReclaimingSpace() bool {
	catalog := cat.machine()
	for _, d := range cat.groups.Drivers() {
		m := d.stateMachine.Load()
		if m.IsPurgingKeyspaces() {
			return true
		}
		for _, k := range slices.Concat(m.SoftDeletedKeyspaces(), m.Keyspaces()) {
			// If the keyspace is deleted in the catalog, the group that stores it is about to remove its rows.
			if catalog.IsPermanentlyDeleted(k.ID()) {
				return true
			}
		}
	}
	return false
}
