package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// history identifies a sequence of revisions of a keyspace.
type history struct {
	clusterID uint64
	// beganMillis is progress.HistoryBegan.
	beganMillis int64
	origin      uint32
}

// stretch is what a scan has seen of the goal's keyspace while its changes had no gap.
type stretch struct {
	history
	round *round
	// since is when the stretch begins, first the position of the keyspace then, and start the index of the
	// object at which the scan has started.
	since time.Time
	first *metastorepb.ChangesPosition
	start int
	// cut means that the stretch began before the scan, and rewound that its revision went back at its start.
	cut, rewound bool
	// until and last are the time and the position at which the stretch has passed the goal, or ends.
	until time.Time
	last  *metastorepb.ChangesPosition
	// seenRevision is the newest revision of the stretch.
	seenRevision int64
	// point is the last point that is not past the goal; nil if there is none. Its revision follows the
	// changes up to the goal. next is the first point past the goal, if there is no such point.
	point, next *found
	// archivedMillis is progress.ArchivedMillis at the point; 0 in format 1.
	archivedMillis int64
}

// revisionScan looks for a revision in a part of a round.
type revisionScan struct {
	scan
	stretches []*stretch
	// current is the last of the stretches; nil while the keyspace does not exist.
	current *stretch
	// monotonicFrom, if it is not zero, is the time from which the revision cannot go back in the scanned
	// part. The scan ends when it has passed the goal there. With wantsNext, it ends at the next point.
	monotonicFrom time.Time
	wantsNext     bool
	start         int
}

// searchRevision returns the stretches of a round that matter for the goal. It reads few objects, since it
// bisects wherever the revision cannot go back.
func (a Archive) searchRevision(ctx context.Context, r *round, g Query) (stretches []*stretch, err error) {
	starts := r.starts()
	for len(starts) > 1 && g.isLate(r.segments[starts[len(starts)-1]].first) {
		starts = starts[:len(starts)-1]
	}
	ends := append(slices.Clone(starts[1:]), len(r.segments))
	breaks := func(i int) bool {
		return slices.ContainsFunc(r.segments[starts[i]:ends[i]], func(s segment) bool { return s.breaks || s.dir == flatDir })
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
		err = stepBack(lo+i, func(i int) (bool, error) {
			s = &revisionScan{scan: scan{Query: g, round: r}, monotonicFrom: monotonicFrom, start: starts[i]}
			err := a.scan(ctx, &s.scan, s.start, ends[hi], s.started, s.add)
			return s.skippedPoints && len(s.stretches) > 0 && s.stretches[0].cut && s.stretches[0].point == nil && s.stretches[0].first.Revision <= g.Revision, err
		})
		if err != nil {
			return nil, err
		}
		stretches = append(stretches, s.stretches...)
	}
	return stretches, nil
}

// bisect returns the index of the last start whose checkpoint is not past the goal, or 0.
func (a Archive) bisect(ctx context.Context, r *round, g Query, starts []int) (int, error) {
	lo, hi := 0, len(starts)-1
	for probes := 0; lo < hi; probes++ {
		i := (lo + hi + 1) / 2
		switch probes { // most rounds lie entirely before or after the goal
		case 0:
			i = hi
		case 1:
			i = lo + 1
		}
		s := &scan{Query: g, round: r}
		if err := a.scan(ctx, s, starts[i], starts[i]+1, func() error { return errStop }, nil); err != nil {
			return 0, err
		}
		if k := g.pick(&s.cursor); k != nil && k.Position.Revision > g.Revision {
			hi = i - 1
		} else {
			lo = i
		}
	}
	return lo, nil
}

// isLate reports whether a time is after that of a goal which has one.
func (g Query) isLate(at time.Time) bool { return !g.Time.IsZero() && at.After(g.Time) }

// started begins a stretch at the checkpoint.
func (s *revisionScan) started() error {
	if k := s.pick(&s.cursor); k != nil {
		since := s.round.segments[0].first
		if s.start > 0 {
			since = s.round.segments[s.start-1].last
		}
		s.beginStretch(since, k)
		s.current.cut = true
	}
	return nil
}

func (s *revisionScan) historyOf(k *changefeed.Keyspace) history {
	return history{s.cursor.ClusterID, s.header.HistoryBegan.UnixMilli(), k.Position.Origin}
}

func (s *revisionScan) beginStretch(at time.Time, k *changefeed.Keyspace) {
	s.current = &stretch{history: s.historyOf(k), round: s.round, since: at, first: k.Position, start: s.start, until: at, last: k.Position, seenRevision: k.Position.Revision}
	s.stretches = append(s.stretches, s.current)
}

// add takes the next response.
func (s *revisionScan) add(at time.Time, r *metastorepb.ChangesResponse) error {
	k, late := s.pick(&s.cursor), s.isLate(at)
	begins := func(c *metastorepb.KeyspaceChanges) bool {
		return changefeed.Begins(c) && c.Position.Origin == k.Position.Origin
	}
	if was := s.current; k == nil || was == nil || was.history != s.historyOf(k) || slices.ContainsFunc(r.Keyspaces, begins) {
		if s.current = nil; late {
			return errStop
		}
		if k == nil {
			return nil
		}
		s.beginStretch(at, k)
		s.current.rewound = was != nil && k.Position.Revision <= was.seenRevision
	}
	u, rev, now := s.current, k.Position.Revision, s.pointAt(s.round, at, r, &s.cursor, k)
	if u.seenRevision = rev; u.last.Revision <= s.Revision {
		u.until, u.last = at, k.Position
	}
	switch {
	case now != nil && rev <= s.Revision && !late:
		u.point, u.archivedMillis = now, s.header.ArchivedMillis
	case u.point != nil: // the changes lead from the last point to any revision
		u.point.Revision = min(rev, s.Revision)
	case rev > s.Revision && u.next == nil:
		u.next = now
	}
	passed := rev > s.Revision && !s.monotonicFrom.IsZero() && !at.Before(s.monotonicFrom)
	if late && (u.point == nil || now != nil || rev >= s.Revision) || passed || s.wantsNext && u.next != nil {
		return errStop
	}
	return nil
}
