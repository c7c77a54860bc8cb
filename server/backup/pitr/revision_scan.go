package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// history identifies one lineage of a keyspace's revisions. Restoring the cluster or recreating the keyspace
// starts a new history.
type history struct {
	clusterID uint64
	// restoreDetectedUnixMillis is archiverProgress.RestoreDetectedAt in Unix milliseconds.
	startMillis int64
	origin      uint32
}

// revisionRange describes a gap-free sequence of changes to the queried keyspace, as observed by a scan.
type revisionRun struct {
	history
	generation *generation
	// startTime is when the range starts, and startPosition is the keyspace's change feed position at that
	// time. scanStartObjectIndex is the index of the object at which the scan started.
	since      time.Time
	first      *metastorepb.ChangesPosition
	startIndex int
	// startsBeforeScan reports that the range began before the scanned objects. revisionDecreasedAtStart
	// reports that the range starts at a lower revision than the keyspace had before.
	startsBeforeScan, rewound bool
	// endTime and endPosition are the time and change feed position at which the range passed the target
	// revision, or ended.
	until time.Time
	last  *metastorepb.ChangesPosition
	// newestSeenRevision is the newest revision that the scan has seen in the range.
	seenRevision int64
	// pointBeforeTarget is the last recovery point at or before the target, or nil. Its revision advances
	// with later changes, up to the target revision. If it is nil, pointAfterTarget is the first recovery
	// point after the target.
	point, next *match
	// coveredMillisAtPoint is archiverProgress.TotalCoveredMillis at pointBeforeTarget. It is 0 in format 1.
	archivedMillis int64
}

// revisionScan searches part of a generation for a revision.
type revisionScan struct {
	scan
	runs []*revisionRun
	// currentRange is the last element of ranges, or nil while the keyspace does not exist.
	current *revisionRun
	// monotonicFrom, if not zero, is the time from which the revision cannot decrease within the scanned
	// range. After that time, the scan stops as soon as it passes the target. If stopAtNext is set, the scan
	// stops at the first point after the target.
	monotonicFrom time.Time
	stopAtNext    bool
	startIndex    int
}

// searchGenerationByRevision returns the revision ranges of a generation that are relevant to the query. It
// reads few objects, because it uses binary search wherever the revision cannot decrease.
func (a Archive) searchRevision(ctx context.Context, r *generation, g Query) (runs []*revisionRun, err error) {
	starts := r.scanStarts()
	for len(starts) > 1 && g.isAfterTarget(r.segments[starts[len(starts)-1]].first) {
		starts = starts[:len(starts)-1]
	}
	ends := append(slices.Clone(starts[1:]), len(r.segments))
	breaks := func(i int) bool {
		return slices.ContainsFunc(r.segments[starts[i]:ends[i]], func(s segment) bool { return s.hasBreak || s.dir == legacyDir })
	}
	for lo, hi := 0, 0; lo < len(starts); lo = hi + 1 {
		var monotonicFrom time.Time
		if hi = lo; !breaks(lo) {
			for monotonicFrom = r.segments[starts[lo]].first; hi+1 < len(starts) && !breaks(hi+1); {
				hi++
			}
		}
		i, err := a.bisect(ctx, r, g, starts[lo:hi+1])
		if err != nil {
			return nil, err
		}
		var s *revisionScan
		err = retryFromEarlier(lo+i, func(i int) (bool, error) {
			s = &revisionScan{scan: scan{Query: g, generation: r}, monotonicFrom: monotonicFrom, startIndex: starts[i]}
			err := a.scan(ctx, &s.scan, s.startIndex, ends[hi], s.onCheckpoint, s.onRecord)
			return s.skippedPoints && len(s.runs) > 0 && s.runs[0].startsBeforeScan && s.runs[0].point == nil && s.runs[0].first.Revision <= g.Revision, err
		})
		if err != nil {
			return nil, err
		}
		runs = append(runs, s.runs...)
	}
	return runs, nil
}

// bisect returns the index of the last scan start whose checkpoint is at or before the target revision, or 0
// if there is none.
func (a Archive) bisect(ctx context.Context, r *generation, g Query, starts []int) (int, error) {
	lo, hi := 0, len(starts)-1
	for probes := 0; lo < hi; probes++ {
		i := (lo + hi + 1) / 2
		switch probes { // probe the ends first: most generations lie entirely before or after the target
		case 0:
			i = hi
		case 1:
			i = lo + 1
		}
		s := &scan{Query: g, generation: r}
		if err := a.scan(ctx, s, starts[i], starts[i]+1, func() error { return errStop }, nil); err != nil {
			return 0, err
		}
		if k := g.selectKeyspace(&s.cursor); k != nil && k.Position.Revision > g.Revision {
			hi = i - 1
		} else {
			lo = i
		}
	}
	return lo, nil
}

// isAfterTarget reports whether the query has a target time and at is later than that time.
func (g Query) isAfterTarget(at time.Time) bool { return !g.Time.IsZero() && at.After(g.Time) }

// onCheckpoint begins a revision range at the checkpoint where the scan starts.
func (s *revisionScan) onCheckpoint() error {
	if k := s.selectKeyspace(&s.cursor); k != nil {
		since := s.generation.segments[0].first
		if s.startIndex > 0 {
			since = s.generation.segments[s.startIndex-1].last
		}
		s.beginRun(since, k)
		s.current.startsBeforeScan = true
	}
	return nil
}

func (s *revisionScan) historyOf(k *changefeed.Keyspace) history {
	return history{s.cursor.ClusterID, s.header.HistoryStart.UnixMilli(), k.Position.Origin}
}

func (s *revisionScan) beginRun(at time.Time, k *changefeed.Keyspace) {
	s.current = &revisionRun{history: s.historyOf(k), generation: s.generation, since: at, first: k.Position, startIndex: s.startIndex, until: at, last: k.Position, seenRevision: k.Position.Revision}
	s.runs = append(s.runs, s.current)
}

// onRecord updates the revision ranges with the next change feed response.
func (s *revisionScan) onRecord(at time.Time, r *metastorepb.ChangesResponse) error {
	k, late := s.selectKeyspace(&s.cursor), s.isAfterTarget(at)
	begins := func(c *metastorepb.KeyspaceChanges) bool {
		return changefeed.Restarts(c) && c.Position.Origin == k.Position.Origin
	}
	if previous := s.current; k == nil || previous == nil || previous.history != s.historyOf(k) || slices.ContainsFunc(r.Keyspaces, begins) {
		if s.current = nil; late {
			return errStop
		}
		if k == nil {
			return nil
		}
		s.beginRun(at, k)
		s.current.rewound = previous != nil && k.Position.Revision <= previous.seenRevision
	}
	u, rev, point := s.current, k.Position.Revision, s.pointAt(s.generation, at, r, &s.cursor, k)
	if u.seenRevision = rev; u.last.Revision <= s.Revision {
		u.until, u.last = at, k.Position
	}
	switch {
	case point != nil && rev <= s.Revision && !late:
		u.point, u.archivedMillis = point, s.header.ArchivedMillis
	case u.point != nil: // replaying changes from the last point can reach any later revision
		u.point.Revision = min(rev, s.Revision)
	case rev > s.Revision && u.next == nil:
		u.next = point
	}
	passed := rev > s.Revision && !s.monotonicFrom.IsZero() && !at.Before(s.monotonicFrom)
	if late && (u.point == nil || point != nil || rev >= s.Revision) || passed || s.stopAtNext && u.next != nil {
		return errStop
	}
	return nil
}
