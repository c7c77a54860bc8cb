package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// standbyTrackingPolls is the number of polls for which a keyspace waits for the standby to find it current.
const standbyTrackingPolls = 3

// syncedAt returns a time before which the source acknowledged no write that a replica lacks, or 0.
func (m *Manager) syncedAt(name string, r *state.Replication) int64 {
	if r.SyncedAtUnixMillis == 0 || !isChild(name, r) {
		return r.SyncedAtUnixMillis
	}
	standby := m.defaultKeyspace().replication()
	at, isLagging := standby.LaggingKeyspaces[name]
	if !isLagging {
		at = standby.KeyspacesSyncedAtUnixMillis
	}
	return max(at, r.SyncedAtUnixMillis)
}

// isTrackedByStandby reports whether the default keyspace's session has recently found this keyspace current, so that
// it need not poll its source.
func (s *session) isTrackedByStandby() bool {
	r := s.k.replication()
	at := s.syncedAt(s.k.name(), r)
	return at > r.SyncedAtUnixMillis && time.Since(time.UnixMilli(at)) < standbyTrackingPolls*pollInterval
}

// trackLag polls the source's revision, and records the time of a poll once the replica has reached its revision.
// It also notices a source that has stopped responding or sending events.
func (s *session) trackLag(ctx context.Context) error {
	var targetRev int64
	var targetAt time.Time
	var sourceKeyspaces keyspaceLister
	lastRev := s.k.rev()
	lastProgressAt := time.Now()
	for polledAt := (time.Time{}); ; {
		if err := sleep(ctx, time.Until(polledAt.Add(pollInterval))); err != nil {
			return err
		}
		if polledAt = time.Now(); s.isTrackedByStandby() {
			targetRev = 0
			lastProgressAt = polledAt
			continue
		}
		revBefore := s.k.rev()
		sourceRev, err := s.sourceRevision(ctx)
		if err != nil {
			return fmt.Errorf("read the source's revision: %w", err)
		} else if sourceRev < revBefore {
			return errSourceReplaced
		}
		if targetRev == 0 {
			targetRev = sourceRev
			targetAt = polledAt
		}
		wait, cancel := context.WithTimeout(ctx, pollInterval)
		recordKeyspaces := s.trackKeyspaces(wait, &sourceKeyspaces)
		_ = s.k.Hub().AwaitRev(wait, targetRev) // the revision is compared below
		cancel()
		rev := s.k.rev()
		if rev >= targetRev || rev != lastRev {
			lastRev = rev
			lastProgressAt = time.Now()
		} else if time.Since(lastProgressAt) > stallTimeout {
			return errors.New("the source has stopped sending events")
		}
		if rev >= targetRev {
			err := s.update(ctx, func(r *state.Replication) error {
				r.SyncedAtUnixMillis = targetAt.UnixMilli()
				r.SourceRevision = max(sourceRev, rev)
				recordKeyspaces(r)
				return nil
			})
			if targetRev = 0; err != nil {
				return err
			}
		}
	}
}

// sourceRevision is like source.revision, but also works for a fenced source.
func (s *session) sourceRevision(ctx context.Context) (int64, error) {
	rev, err := s.src.revision(ctx)
	if isFencedError(err) {
		info, err := s.src.updateFences(ctx, &metastorepb.FenceUpdateRequest{})
		return info.GetRevision(), err
	}
	return rev, err
}

// trackKeyspaces waits, with one request for all, until the other keyspaces of a standby have reached their sources'
// revisions or ctx is done. It returns the function that records the result. A keyspace that this fails for polls
// its source itself, and reports the error.
func (s *session) trackKeyspaces(ctx context.Context, lister *keyspaceLister) (record func(*state.Replication)) {
	polledAt := time.Now()
	record = func(*state.Replication) {}
	if !s.k.replication().IsStandby() {
		return record
	}
	revsBefore := map[string]int64{}
	for _, k := range s.children(s.k) {
		revsBefore[k.name()] = k.rev()
	}
	list, err := lister.list(ctx, s.src)
	if err != nil {
		return record
	}
	lagging := map[string]int64{}
	for _, k := range s.children(s.k) {
		r := k.replication()
		theirs := list.byName[k.name()]
		isComparable := r.Phase == state.PhaseFollowing && canFollow(r) &&
			theirs.GetRevision() >= max(revsBefore[k.name()], 1) && !theirs.Replica
		if isComparable {
			_ = k.Hub().AwaitRev(ctx, theirs.Revision) // the revision is compared below
		}
		if !isComparable || k.rev() < theirs.Revision || r.Error != "" {
			lagging[k.name()] = s.syncedAt(k.name(), r)
		}
	}
	return func(r *state.Replication) {
		r.KeyspacesSyncedAtUnixMillis = polledAt.UnixMilli()
		r.LaggingKeyspaces = lagging
	}
}
