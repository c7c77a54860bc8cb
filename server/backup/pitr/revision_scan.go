package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// revisionHistoryID identifies one lineage of a keyspace's revisions. Restoring the cluster or recreating the keyspace
// starts a new history.
type revisionHistoryID struct {
	clusterID uint64
	// restoreDetectedUnixMillis is archiverProgress.RestoreDetectedAt in Unix milliseconds.
	restoreDetectedUnixMillis int64
	keyspaceOriginalID        uint32
}

// revisionRange describes a gap-free sequence of changes to the queried keyspace, as observed by a scan.
type revisionRange struct {
	revisionHistoryID
	generation *archiveGeneration
	// startTime is when the range starts, and startPosition is the keyspace's change feed position at that
	// time. scanStartObjectIndex is the index of the object at which the scan started.
	startTime            time.Time
	startPosition        *metastorepb.ChangesPosition
	scanStartObjectIndex int
	// startsBeforeScan reports that the range began before the scanned objects. revisionDecreasedAtStart
	// reports that the range starts at a lower revision than the keyspace had before.
	startsBeforeScan, revisionDecreasedAtStart bool
	// endTime and endPosition are the time and change feed position at which the range passed the target
	// revision, or ended.
	endTime     time.Time
	endPosition *metastorepb.ChangesPosition
	// newestSeenRevision is the newest revision that the scan has seen in the range.
	newestSeenRevision int64
	// pointBeforeTarget is the last recovery point at or before the target, or nil. Its revision advances
	// with later changes, up to the target revision. If it is nil, pointAfterTarget is the first recovery
	// point after the target.
	pointBeforeTarget, pointAfterTarget *recoveryPointMatch
	// coveredMillisAtPoint is archiverProgress.TotalCoveredMillis at pointBeforeTarget. It is 0 in format 1.
	coveredMillisAtPoint int64
}

// revisionScan searches part of a generation for a revision.
type revisionScan struct {
	generationScan
	ranges []*revisionRange
	// currentRange is the last element of ranges, or nil while the keyspace does not exist.
	currentRange *revisionRange
	// monotonicFrom, if not zero, is the time from which the revision cannot decrease within the scanned
	// range. After that time, the scan stops as soon as it passes the target. If stopAtPointAfterTarget is set, the scan
	// stops at the first point after the target.
	revisionMonotonicSince time.Time
	stopAtPointAfterTarget bool
	startObjectIndex       int
}

// searchGenerationByRevision returns the revision ranges of a generation that are relevant to the query. It
// reads few objects, because it uses binary search wherever the revision cannot decrease.
func (a Archive) searchGenerationByRevision(ctx context.Context, r *archiveGeneration, g RecoveryQuery) (runs []*revisionRange, err error) {
	starts := r.scanStartIndexes()
	for len(starts) > 1 && g.isAfterTarget(r.segments[starts[len(starts)-1]].firstRecordAt) {
		starts = starts[:len(starts)-1]
	}
	ends := append(slices.Clone(starts[1:]), len(r.segments))
	breaks := func(i int) bool {
		return slices.ContainsFunc(r.segments[starts[i]:ends[i]], func(s segmentInfo) bool { return s.hasGapOrKeyspaceDeletion || s.dir == legacyFormatDirName })
	}
	for lo, hi := 0, 0; lo < len(starts); lo = hi + 1 {
		var monotonicFrom time.Time
		if hi = lo; !breaks(lo) {
			for monotonicFrom = r.segments[starts[lo]].firstRecordAt; hi+1 < len(starts) && !breaks(hi+1); {
				hi++
			}
		}
		i, err := a.binarySearchCheckpoints(ctx, r, g, starts[lo:hi+1])
		if err != nil {
			return nil, err
		}
		var s *revisionScan
		err = retryFromEarlierIndex(lo+i, func(i int) (bool, error) {
			s = &revisionScan{generationScan: generationScan{RecoveryQuery: g, generation: r}, revisionMonotonicSince: monotonicFrom, startObjectIndex: starts[i]}
			err := a.scanObjects(ctx, &s.generationScan, s.startObjectIndex, ends[hi], s.onCheckpoint, s.onRecord)
			return s.mayHaveSkippedPoints && len(s.ranges) > 0 && s.ranges[0].startsBeforeScan && s.ranges[0].pointBeforeTarget == nil && s.ranges[0].startPosition.Revision <= g.Revision, err
		})
		if err != nil {
			return nil, err
		}
		runs = append(runs, s.ranges...)
	}
	return runs, nil
}

// binarySearchCheckpoints returns the index of the last scan start whose checkpoint is at or before the target revision, or 0
// if there is none.
func (a Archive) binarySearchCheckpoints(ctx context.Context, r *archiveGeneration, g RecoveryQuery, starts []int) (int, error) {
	lo, hi := 0, len(starts)-1
	for probes := 0; lo < hi; probes++ {
		i := (lo + hi + 1) / 2
		switch probes { // probe the ends first: most generations lie entirely before or after the target
		case 0:
			i = hi
		case 1:
			i = lo + 1
		}
		s := &generationScan{RecoveryQuery: g, generation: r}
		if err := a.scanObjects(ctx, s, starts[i], starts[i]+1, func() error { return errStopIteration }, nil); err != nil {
			return 0, err
		}
		if k := g.selectKeyspace(&s.feedCursor); k != nil && k.Position.Revision > g.Revision {
			hi = i - 1
		} else {
			lo = i
		}
	}
	return lo, nil
}

// isAfterTarget reports whether the query has a target time and at is later than that time.
func (g RecoveryQuery) isAfterTarget(at time.Time) bool { return !g.Time.IsZero() && at.After(g.Time) }

// onCheckpoint begins a revision range at the checkpoint where the scan starts.
func (s *revisionScan) onCheckpoint() error {
	if k := s.selectKeyspace(&s.feedCursor); k != nil {
		since := s.generation.segments[0].firstRecordAt
		if s.startObjectIndex > 0 {
			since = s.generation.segments[s.startObjectIndex-1].lastRecordAt
		}
		s.beginRange(since, k)
		s.currentRange.startsBeforeScan = true
	}
	return nil
}

func (s *revisionScan) historyIDFor(k *changefeed.KeyspaceProgress) revisionHistoryID {
	return revisionHistoryID{s.feedCursor.ClusterID, s.currentSegmentHeader.RestoreDetectedAt.UnixMilli(), k.Position.Origin}
}

func (s *revisionScan) beginRange(at time.Time, k *changefeed.KeyspaceProgress) {
	s.currentRange = &revisionRange{revisionHistoryID: s.historyIDFor(k), generation: s.generation, startTime: at, startPosition: k.Position, scanStartObjectIndex: s.startObjectIndex, endTime: at, endPosition: k.Position, newestSeenRevision: k.Position.Revision}
	s.ranges = append(s.ranges, s.currentRange)
}

// onRecord updates the revision ranges with the next change feed response.
func (s *revisionScan) onRecord(at time.Time, r *metastorepb.ChangesResponse) error {
	k, late := s.selectKeyspace(&s.feedCursor), s.isAfterTarget(at)
	begins := func(c *metastorepb.KeyspaceChanges) bool {
		return changefeed.RestartsStream(c) && c.Position.Origin == k.Position.Origin
	}
	if previous := s.currentRange; k == nil || previous == nil || previous.revisionHistoryID != s.historyIDFor(k) || slices.ContainsFunc(r.Keyspaces, begins) {
		if s.currentRange = nil; late {
			return errStopIteration
		}
		if k == nil {
			return nil
		}
		s.beginRange(at, k)
		s.currentRange.revisionDecreasedAtStart = previous != nil && k.Position.Revision <= previous.newestSeenRevision
	}
	u, rev, point := s.currentRange, k.Position.Revision, s.recoveryPointAt(s.generation, at, r, &s.feedCursor, k)
	if u.newestSeenRevision = rev; u.endPosition.Revision <= s.Revision {
		u.endTime, u.endPosition = at, k.Position
	}
	switch {
	case point != nil && rev <= s.Revision && !late:
		u.pointBeforeTarget, u.coveredMillisAtPoint = point, s.currentSegmentHeader.TotalCoveredMillis
	case u.pointBeforeTarget != nil: // replaying changes from the last point can reach any later revision
		u.pointBeforeTarget.Revision = min(rev, s.Revision)
	case rev > s.Revision && u.pointAfterTarget == nil:
		u.pointAfterTarget = point
	}
	passed := rev > s.Revision && !s.revisionMonotonicSince.IsZero() && !at.Before(s.revisionMonotonicSince)
	if late && (u.pointBeforeTarget == nil || point != nil || rev >= s.Revision) || passed || s.stopAtPointAfterTarget && u.pointAfterTarget != nil {
		return errStopIteration
	}
	return nil
}
