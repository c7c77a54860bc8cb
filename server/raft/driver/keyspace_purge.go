package driver

import (
	"context"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

// seenDeletedTime is how long the leader has to have seen a keyspace deleted before the keyspace's day can be
// over. Deletions are dated by the clock of a leader, which may be wrong. This time is not: it is measured
// since the member's start, and a change of the clock does not count.
const seenDeletedTime = 6 * time.Hour

// sightings notes since when this member has seen each deletion.
type sightings struct {
	mu    sync.Mutex
	since map[deletion]time.Time
}

type deletion struct {
	id        state.KeyspaceID
	deletedAt int64
}

func deletionOf(k *state.Keyspace) deletion { return deletion{k.ID(), k.Info().DeletedAt} }

// note takes in all deleted keyspaces, and returns for how long each one has been seen.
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

// EndRetired deletes one retired keyspace for good: one whose day is over by the clock of the first group's
// leader, or the first deleted one if this member needs room. It is called from time to time.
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
	first.c.Logger.Info("a deleted keyspace cannot come back any more", "keyspace", next.Name, "id", next.ID, "deleted-for", age.String(), "made-room", !isOver)
	return true, nil
}

// dayOver finds a keyspace whose day is over. It need not be the first one: a clock that was wrong may have dated
// another one too late. seen is for how long each one has been seen deleted.
func dayOver(all []*state.Keyspace, seen []time.Duration, now time.Time) (i *state.KeyspaceInfo, found bool) {
	for n, k := range all {
		age := now.Sub(time.UnixMilli(k.Info().DeletedAt))
		if seen[n] >= KeptTime || age >= KeptTime && seen[n] >= seenDeletedTime {
			return k.Info(), true
		}
	}
	return nil, false
}

// isMakingRoom tells whether rows of deleted keyspaces are still being removed on this member.
func (g *Groups) isMakingRoom() bool {
	home := g.Machine()
	for _, h := range g.All() {
		m := h.machine.Load()
		if m.Purging() {
			return true
		}
		for _, k := range slices.Concat(m.Retired(), m.Keyspaces()) {
			if home.Deleted(k.ID()) { // its group is about to hear of that
				return true
			}
		}
	}
	return false
}
