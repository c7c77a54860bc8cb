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
const seenDeletedTime = 6 * time.Hour

// deletionObserver records when this member first observed each soft deletion.
type sightings struct {
	mu    sync.Mutex
	since map[deletion]time.Time
}

type deletion struct {
	id        state.KeyspaceID
	deletedAt int64
}

func deletionOf(k *state.Keyspace) deletion { return deletion{k.ID(), k.Info().DeletedAt} }

// observe takes all soft-deleted keyspaces, and returns for how long this member has observed each deletion.
func (s *sightings) note(all []*state.Keyspace, now time.Time) (seen []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.since
	s.since = make(map[deletion]time.Time, len(all))
	for _, k := range all {
		since, known := old[deletionOf(k)]
		if !known {
			since = now
		}
		s.since[deletionOf(k)] = since
		seen = append(seen, now.Sub(since))
	}
	return seen
}

// PurgeSoftDeleted permanently deletes at most one soft-deleted keyspace: one whose retention has expired
// according to the leader of the first group or, if this member is low on space, the one that was deleted
// first. It is called periodically.
func (g *Groups) EndRetired(ctx context.Context, needsRoom bool) (ended bool, err error) {
	all, first := g.Machine().Retired(), g.First()
	if len(all) == 0 {
		return false, nil
	}
	now := first.c.Runtime.Now()
	next, isOver := dayOver(all, g.sightings.note(all, now), now)
	if isOver = isOver && first.replica.Status().IsLeader(); !isOver {
		if !needsRoom || g.isMakingRoom() {
			return false, nil
		}
		next = all[0].Info()
	}
	if err := first.do(ctx, state.PurgeKeyspace(next)); err != nil {
		return false, err
	}
	age := now.Sub(time.UnixMilli(next.DeletedAt))
	first.c.Logger.Info("purged a soft-deleted keyspace; it can no longer be undeleted", "keyspace", next.Name, "id", next.ID, "deleted-for", age.String(), "made-room", !isOver)
	return true, nil
}

// findExpired returns a soft-deleted keyspace whose retention has expired. It checks all of them, because a
// wrong clock may have given an earlier deletion a later timestamp. observedFor holds how long each deletion
// has been observed.
func dayOver(all []*state.Keyspace, seen []time.Duration, now time.Time) (i *state.KeyspaceInfo, found bool) {
	for n, k := range all {
		age := now.Sub(time.UnixMilli(k.Info().DeletedAt))
		if seen[n] >= KeptTime || age >= KeptTime && seen[n] >= seenDeletedTime {
			return k.Info(), true
		}
	}
	return nil, false
}

// isReclaimingSpace reports whether this member is still removing the rows of deleted keyspaces.
func (g *Groups) isMakingRoom() bool {
	home := g.Machine()
	for _, h := range g.All() {
		m := h.machine.Load()
		if m.Purging() {
			return true
		}
		for _, k := range slices.Concat(m.Retired(), m.Keyspaces()) {
			if home.Deleted(k.ID()) { // its group is about to apply the deletion
				return true
			}
		}
	}
	return false
}
