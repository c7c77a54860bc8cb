package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// revisionHistoryID identifies one timeline of a keyspace, within which revision numbers are unique.
// Restoring the cluster or recreating the keyspace starts a new timeline, which may reuse revision numbers.
type revisionHistoryID struct {
	clusterID uint64
	// restoreDetectedUnixMillis is when the archiver last detected a cluster restore. It distinguishes
	// restores that kept the cluster ID.
	restoreDetectedUnixMillis int64
	keyspaceOriginalID        uint32
}

// revisionRange is a contiguous range of one keyspace's revisions that was found in the archive.
type revisionRange struct {
	revisionHistoryID
	generation *archiveGeneration
	// startTime is the archive timestamp at which this range of revisions begins.
	startTime time.Time
	// startPosition is the keyspace's change feed position at startTime.
	startPosition *metastorepb.ChangesPosition
	// scanStartObjectIndex is the index in generation.segments of the first scanned object. It is kept so
	// that the scan can be repeated.
	scanStartObjectIndex int
	// startsBeforeScan is true if this revision range extends back before the first scanned object.
	//
	// revisionDecreasedAtStart is true if the range's first revision is not higher than the last revision of
	// the preceding range, which means that revision numbers were reused.
	startsBeforeScan, revisionDecreasedAtStart bool
	// endTime is when the keyspace's revision first exceeded the target revision. If it never did, endTime is
	// the time of the range's last record.
	endTime time.Time
	// endPosition is the keyspace's change feed position at endTime.
	endPosition *metastorepb.ChangesPosition
	// newestSeenRevision is the newest revision that the scan has seen in the range.
	newestSeenRevision int64
	// pointBeforeTarget is the last recovery point at or before the target, or nil. Its Revision is advanced
	// over the changes that follow it, up to the target revision, because a restore can replay those changes.
	//
	// pointAfterTarget is the first recovery point after the target. It is used in error messages if
	// pointBeforeTarget is nil.
	pointBeforeTarget, pointAfterTarget *recoveryPointLocation
	// archivedDurationAtPointMillis is the total time for which the archiver had been running when it
	// recorded pointBeforeTarget. Unlike a timestamp, it orders recovery points correctly even if the clock
	// has jumped. It is 0 for archives in the old format 1.
	archivedDurationAtPointMillis int64
}

// revisionScan holds the state of a scan that looks for the target revision in consecutive archive objects.
type revisionScan struct {
	generationScan
	ranges []*revisionRange
	// currentRange is the last element of ranges, or nil while the keyspace does not exist.
	currentRange *revisionRange
	// monotonicRevisionStartTime is the time after which the keyspace's revision is known never to decrease
	// in the scanned objects, or zero if unknown. After that time, the scan can stop at the first revision
	// above the target.
	monotonicRevisionStartTime time.Time
	// stopAtPointAfterTarget makes the scan stop at the first recovery point after the target revision.
	stopAtPointAfterTarget bool
	startObjectIndex       int
}

// searchGenerationByRevision searches one generation (a base snapshot and the changes after it) for the
// target revision, and returns the revision ranges that it finds. It reads few objects, because it uses
// binary search wherever the revision cannot decrease.
func (a Archive) searchGenerationByRevision(
	ctx context.Context, r *archiveGeneration, g RecoveryQuery,
) (ranges []*revisionRange, err error) {
	starts := r.scanStartIndexes()
	for len(starts) > 1 && g.isAfterTarget(r.segments[starts[len(starts)-1]].firstRecordAt) {
		starts = starts[:len(starts)-1]
	}
	ends := append(slices.Clone(starts[1:]), len(r.segments))
	breaks := func(i int) bool {
		return slices.ContainsFunc(r.segments[starts[i]:ends[i]], func(s segmentInfo) bool {
			return s.hasGapOrKeyspaceDeletion || s.dir == legacyFormatDirName
		})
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
		err = retryWithDecreasingIndex(lo+i, func(i int) (bool, error) {
			s = &revisionScan{
				generationScan:             generationScan{RecoveryQuery: g, generation: r},
				monotonicRevisionStartTime: monotonicFrom, startObjectIndex: starts[i],
			}
			err := a.scanObjects(ctx, &s.generationScan, s.startObjectIndex, ends[hi], s.onCheckpoint, s.onRecord)
			return s.mayHaveSkippedRecoveryPoints && len(s.ranges) > 0 && s.ranges[0].startsBeforeScan &&
				s.ranges[0].pointBeforeTarget == nil && s.ranges[0].startPosition.Revision <= g.Revision, err
		})
		if err != nil {
			return nil, err
		}
		ranges = append(ranges, s.ranges...)
	}
	return ranges, nil
}

// binarySearchCheckpoints finds the last checkpoint (a record of all keyspaces' revisions) at or before the
// target revision, so that a scan can begin there. The starts slice lists the objects that begin with a
// checkpoint. The result is an index into starts, and is 0 if all checkpoints are after the target.
func (a Archive) binarySearchCheckpoints(ctx context.Context, r *archiveGeneration, g RecoveryQuery, starts []int) (int, error) {
	lo, hi := 0, len(starts)-1
	for probes := 0; lo < hi; probes++ {
		i := (lo + hi + 1) / 2
		switch probes { // probe both ends of the range first, because the target revision usually lies outside it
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

// onCheckpoint initializes the scan from the checkpoint at which it starts: it opens the first revision range
// at the queried keyspace's recorded revision.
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

func (s *generationScan) historyIDFor(k *changefeed.KeyspaceProgress) revisionHistoryID {
	return revisionHistoryID{s.feedCursor.ClusterID, s.currentSegmentHeader.RestoreDetectedAt.UnixMilli(), k.Position.Origin}
}

func (s *revisionScan) beginRange(at time.Time, k *changefeed.KeyspaceProgress) {
	s.currentRange = &revisionRange{
		revisionHistoryID: s.historyIDFor(k), generation: s.generation, startTime: at, startPosition: k.Position,
		scanStartObjectIndex: s.startObjectIndex, endTime: at, endPosition: k.Position, newestSeenRevision: k.Position.Revision,
	}
	s.ranges = append(s.ranges, s.currentRange)
}

// onRecord updates the revision ranges with the next change feed response.
func (s *revisionScan) onRecord(at time.Time, r *metastorepb.ChangesResponse) error {
	k := s.selectKeyspace(&s.feedCursor)
	late := s.isAfterTarget(at)
	begins := func(c *metastorepb.KeyspaceChanges) bool {
		return changefeed.RestartsChangeFeed(c) && c.Position.Origin == k.Position.Origin
	}
	if previous := s.currentRange; k == nil || previous == nil || previous.revisionHistoryID != s.historyIDFor(k) ||
		slices.ContainsFunc(r.Keyspaces, begins) {
		if s.currentRange = nil; late {
			return errStopIteration
		}
		if k == nil {
			return nil
		}
		s.beginRange(at, k)
		s.currentRange.revisionDecreasedAtStart = previous != nil && k.Position.Revision <= previous.newestSeenRevision
	}
	u := s.currentRange
	rev := k.Position.Revision
	point := s.recoveryPointAt(s.generation, at, r, &s.feedCursor, k)
	if u.newestSeenRevision = rev; u.endPosition.Revision <= s.Revision {
		u.endTime = at
		u.endPosition = k.Position
	}
	switch {
	case point != nil && rev <= s.Revision && !late:
		u.pointBeforeTarget = point
		u.archivedDurationAtPointMillis = s.currentSegmentHeader.ArchivedDurationMillis
	case u.pointBeforeTarget != nil: // a restore can start at pointBeforeTarget and replay changes up to this revision
		u.pointBeforeTarget.Revision = min(rev, s.Revision)
	case rev > s.Revision && u.pointAfterTarget == nil:
		u.pointAfterTarget = point
	}
	passed := rev > s.Revision && !s.monotonicRevisionStartTime.IsZero() && !at.Before(s.monotonicRevisionStartTime)
	mayAdvancePoint := u.pointBeforeTarget != nil && point == nil && rev < s.Revision
	passedTime := late && !mayAdvancePoint
	foundPointAfter := s.stopAtPointAfterTarget && u.pointAfterTarget != nil
	if passedTime || passed || foundPointAfter {
		return errStopIteration
	}
	return nil
}
