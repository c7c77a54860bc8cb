package history

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/changefeed"
)

// maxArchiveDelay is more than a running archiver needs to upload a change.
const maxArchiveDelay = 2 * pitr.MaxRecoveryPointLag

// Archive is a Source that reads one keyspace of a change archive.
type Archive struct {
	pitr.Archive
	// Keyspace selects the keyspace. Its target is ignored.
	Keyspace pitr.RecoveryQuery
}

// Scan implements Source.
func (a Archive) Scan(ctx context.Context, q Query, v Visitor) (c Coverage, err error) {
	s := &archiveScan{tracker: newTracker(q, v, fmt.Sprintf("change archive %q", a.Name))}
	if s.since, err = a.resolve(ctx, q.Since); err != nil {
		return c, fmt.Errorf("--since: %w", err)
	}
	if s.until, err = a.resolve(ctx, q.Until); err != nil {
		return c, fmt.Errorf("--until: %w", err)
	}
	isEarlier := s.until.Time.Before(s.since.Time) || s.until.Time.Equal(s.since.Time) && s.until.Revision < s.since.Revision
	if s.until.IsSet() && isEarlier {
		return c, errUntilBeforeSince
	}
	if err := a.ScanKeyspace(ctx, a.Keyspace, s.since.Time, s.onRecord); err != nil {
		return c, err
	}
	s.passPoints(func(Point) bool { return true })
	hasStalled := q.Now.Sub(s.last.Time) > maxArchiveDelay
	if s.resync == nil {
		s.gap = Gap{From: s.last}
	}
	if (s.resync != nil || hasStalled) && !s.stopped {
		s.coverage.Gaps = append(s.coverage.Gaps, s.gap)
		v.Gap(s.gap)
	}
	return s.finish(s.last), nil
}

// resolve finds the recovery point for p. A restore to that point would have the same keys.
func (a Archive) resolve(ctx context.Context, p Point) (Point, error) {
	if !p.IsSet() {
		return p, nil
	}
	g := a.Keyspace
	g.RecoveryTarget = pitr.RecoveryTarget{Time: p.Time, Revision: p.Revision}
	found, err := a.FindPoint(ctx, g)
	return Point{Revision: found.Revision, Time: found.Time}, err
}

// archiveScan drives a tracker with the records of a change archive.
type archiveScan struct {
	*tracker
	since, until Point
	// last is the position up to which the tracker has all changes, or zero before the first base snapshot is complete.
	last Point
	// lastRecoveryPointTime bounds the age of the changes in the next record.
	lastRecoveryPointTime time.Time
	// resync collects a base snapshot that does not continue the tracker's keys. It is nil at other times.
	resync map[string]Version
	gap    Gap
}

func (s *archiveScan) onRecord(r pitr.KeyspaceRecord) (more bool, err error) {
	s.Report("read %d%% of the change archive", r.Percent)
	if r.Restarts {
		s.passPoints(func(p Point) bool { return r.Time.After(p.Time) })
		if s.resync == nil {
			s.gap = Gap{From: s.last}
		}
		s.gap.Restored = s.gap.Restored || r.Restored
		s.resync = map[string]Version{}
	}
	err = changefeed.ForEachKeyValue(r.Changes, func(revision int64, deleted bool, kv *mvccpb.KeyValue) {
		if s.Selects(kv.Key) {
			s.onRow(r, s.newVersion(kv, revision, deleted))
		}
	})
	here := Point{Revision: r.Revision, Time: r.Time}
	if s.resync != nil && r.IsRecoveryPoint {
		s.gap.To = here
		s.gap.Restored = s.gap.Restored || here.Revision < s.gap.From.Revision
		s.crossGap(s.gap, s.resync)
		s.resync = nil
		if !s.since.IsSet() {
			s.start(here)
		}
	}
	if s.resync == nil {
		s.passPointsBefore(here)
		s.last = here
		s.coverage.ClusterID = r.ClusterID
	}
	if r.IsRecoveryPoint {
		s.lastRecoveryPointTime = r.Time
	}
	return !s.stopped, err
}

func (s *archiveScan) onRow(r pitr.KeyspaceRecord, v Version) {
	if s.resync != nil {
		v.ApplyTo(s.resync)
		return
	}
	// A later base snapshot repeats the current keys.
	if known, ok := s.current[v.Key]; ok && known.Revision >= v.Revision {
		return
	}
	s.passPointsBefore(Point{Revision: v.Revision, Time: r.Time})
	if r.Time.Sub(s.lastRecoveryPointTime) <= pitr.MaxRecoveryPointLag {
		v.Time = r.Time
	}
	s.apply(v)
}

// passPointsBefore compares both fields, because a revision can repeat after a restore, and a point that was
// selected by revision can lie within a record after its time.
func (s *archiveScan) passPointsBefore(next Point) {
	s.passPoints(func(p Point) bool { return next.Time.After(p.Time) && next.Revision > p.Revision })
}

func (s *archiveScan) passPoints(isPassed func(Point) bool) {
	if s.since.IsSet() && isPassed(s.since) {
		s.start(s.since)
	}
	if s.until.IsSet() && isPassed(s.until) {
		s.reachUntil(s.until)
	}
}
