package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// KeyspaceRecord is one keyspace's part of an archived change feed response.
type KeyspaceRecord struct {
	Time      time.Time
	ClusterID uint64
	// Revision is the keyspace's revision after the record.
	Revision int64
	// Changes is nil if the record has no rows for the keyspace.
	Changes *metastorepb.KeyspaceChanges
	// Restarts is true if the record does not continue the previous one. The rows from here to the next recovery
	// point then hold all keys. Restored is true if the cause is a restore or the deletion of the keyspace.
	Restarts, Restored bool
	IsRecoveryPoint    bool
	// Percent is how much of the scan is done.
	Percent int
}

// FindPoint returns the recovery point that a query selects.
func (a Archive) FindPoint(ctx context.Context, g RecoveryQuery) (RecoveryPoint, error) {
	found, err := a.findRecoveryPoint(ctx, g)
	if err != nil {
		return RecoveryPoint{}, err
	}
	return found.RecoveryPoint, nil
}

// ScanKeyspace passes the records of the query's keyspace to fn in order, until fn returns false. It starts with the
// newest base snapshot that is complete at from, or else with the oldest.
func (a Archive) ScanKeyspace(ctx context.Context, g RecoveryQuery, from time.Time, fn func(KeyspaceRecord) (bool, error)) error {
	all, err := a.loadSegments(ctx, time.Time{})
	if err != nil {
		return err
	}
	generations := buildGenerations(all)
	for i, r := range slices.Backward(generations) {
		if end := r.baseSnapshotEndTime(); !end.IsZero() && !end.After(from) {
			generations = generations[i:]
			break
		}
	}
	s := &keyspaceScan{fn: fn, endTime: newestSegment(all).lastRecordAt}
	visited := map[uint64]bool{}
	for _, r := range generations {
		if s.stopped || !r.endTime().After(s.lastTime) {
			continue
		}
		// Generations overlap. One that starts with an unread object is not linked to the previous one.
		first := slices.IndexFunc(r.segments, func(object segmentInfo) bool { return !visited[object.id] })
		if first == 0 {
			s.generationScan = generationScan{RecoveryQuery: g}
			s.restarts = true
		}
		s.generation = r
		for _, object := range r.segments {
			visited[object.id] = true
		}
		if err := a.scanObjects(ctx, &s.generationScan, first, len(r.segments), nil, s.onRecord); err != nil {
			return err
		}
	}
	if !s.sawRecoveryPoint && !s.stopped {
		return failure.Errorf(
			failure.NoRecoveryPoint,
			"change archive %q has no complete base snapshot of keyspace %q",
			a.Name,
			g.keyspaceName,
		)
	}
	isUnread := func(object segmentInfo) bool { return object.lastRecordAt.After(s.lastTime) }
	if !s.stopped && (s.restarts || slices.ContainsFunc(all, isUnread)) {
		_, err = fn(KeyspaceRecord{Time: s.endTime, Restarts: true, Restored: s.restored, Percent: 100})
	}
	return err
}

// keyspaceScan holds the state of ScanKeyspace.
type keyspaceScan struct {
	generationScan
	fn                           func(KeyspaceRecord) (bool, error)
	startTime, lastTime, endTime time.Time
	// history is that of the last record that fn got, if hasHistory is set.
	history    revisionHistoryID
	hasHistory bool
	// restarts and restored are the flags of the next record.
	restarts, restored        bool
	sawRecoveryPoint, stopped bool
}

func (s *keyspaceScan) onRecord(at time.Time, response *metastorepb.ChangesResponse) error {
	if s.lastTime = at; s.startTime.IsZero() {
		s.startTime = at
	}
	k := s.selectKeyspace(&s.feedCursor)
	if k == nil {
		if s.hasHistory && slices.Contains(response.Deleted, s.history.keyspaceOriginalID) {
			s.restarts = true
			s.restored = true
		}
		return nil
	}
	r := KeyspaceRecord{
		Time:            at,
		ClusterID:       s.feedCursor.ClusterID,
		Revision:        k.Position.Revision,
		IsRecoveryPoint: s.recoveryPointAt(s.generation, at, response, &s.feedCursor, k) != nil,
		Percent:         int(100 * at.Sub(s.startTime).Seconds() / max(s.endTime.Sub(s.startTime).Seconds(), 1)),
	}
	for _, c := range response.Keyspaces {
		if c.Position.Origin == k.Position.Origin {
			r.Changes = c
		}
	}
	history := s.historyIDFor(k)
	historyDiffers := s.hasHistory && history != s.history
	r.Restored = s.restored || historyDiffers || r.Changes.GetBeginning() == metastorepb.ChangesBeginning_CHANGES_BEGIN_RESTORED
	feedRestarts := r.Changes != nil && changefeed.RestartsChangeFeed(r.Changes)
	r.Restarts = s.restarts || r.Restored || feedRestarts
	s.history = history
	s.hasHistory = true
	s.restarts = false
	s.restored = false
	s.sawRecoveryPoint = s.sawRecoveryPoint || r.IsRecoveryPoint
	more, err := s.fn(r)
	if s.stopped = !more; err == nil && s.stopped {
		return errStopIteration
	}
	return err
}
