package pitr

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/state"
)

// RecoveryTarget specifies a recovery point in a change archive. If both Time and Revision are set, it selects the
// last point with that revision at or before that time. The zero value means that the source is a backup, not
// a change archive.
type RecoveryTarget struct {
	Time      time.Time
	UseLatest bool
	Revision  int64
}

// IsSet reports whether a target was specified.
func (u RecoveryTarget) IsSet() bool { return u != RecoveryTarget{} }

// RecoveryPoint is a point in time to which a change archive can be restored. It includes all writes
// acknowledged until shortly before Time, and none made after Time.
//
// If the restore requested a revision, the keyspace named by Keyspace is instead restored to exactly that
// revision.
type RecoveryPoint struct {
	Time     time.Time `json:"time"`
	Keyspace string    `json:"keyspace"`
	Revision int64     `json:"revision"`
	// SupportsTimeAndRevisionTarget tells the operator that this MetaStore version accepts --until and
	// --until-revision together. The operator then passes both when it retries a restore, to select the same
	// recovery point.
	SupportsTimeAndRevisionTarget bool `json:"pinnable,omitempty"`
}

// TargetTimeFormat formats times so that they can be passed to --until.
const TargetTimeFormat = "2006-01-02T15:04:05.000Z07:00"

// String describes the point, including the flags that select it again.
func (m RecoveryPoint) String() string {
	return fmt.Sprintf("revision %[2]d of keyspace %[3]s (--until=%[1]s --until-revision=%[2]d --keyspace=%[3]s)",
		m.Time.Format(TargetTimeFormat), m.Revision, m.Keyspace)
}

// MaxRecoveryPointLag is the maximum time by which a recovery point may precede the target time.
const MaxRecoveryPointLag = 30 * time.Second

// RecoveryQuery describes a search for a recovery point.
type RecoveryQuery struct {
	RecoveryTarget
	// selectKeyspace returns the state of the queried keyspace in a change feed cursor, or nil if the
	// keyspace does not exist there.
	selectKeyspace func(*changefeed.Cursor) *changefeed.KeyspaceProgress
	// keyspaceName is the name of the queried keyspace, for error messages.
	keyspaceName string
	// onlySelectedKeyspace is true if only the queried keyspace has to be restorable at the recovery point.
	onlySelectedKeyspace bool
	// clusterID, if not empty, selects which cluster's data to use if the target revision is ambiguous. After
	// a restore, one archive can contain the same revision from several clusters.
	clusterID string
}

// NewRecoveryQuery returns a query for the named keyspace. An empty name means the default keyspace.
func NewRecoveryQuery(target RecoveryTarget, name string, onlyKeyspace bool) RecoveryQuery {
	if name == "" {
		name = changefeed.DefaultKeyspaceName
	}
	return RecoveryQuery{
		RecoveryTarget: target, keyspaceName: name, onlySelectedKeyspace: onlyKeyspace,
		selectKeyspace: func(c *changefeed.Cursor) *changefeed.KeyspaceProgress { return c.KeyspaceByName(name) },
	}
}

// WithSingleKeyspaceAutoSelect returns a copy of the query that ignores the keyspace name if the archive was
// taken from a single keyspace, and selects that keyspace. For an archive of a whole cluster, the query is
// unaffected.
func (g RecoveryQuery) WithSingleKeyspaceAutoSelect() RecoveryQuery {
	named := g.selectKeyspace
	g.selectKeyspace = func(c *changefeed.Cursor) *changefeed.KeyspaceProgress {
		// Detect a single-keyspace archive by the keyspace's ID rather than by counting keyspaces. An archive
		// of a whole cluster can also contain just one keyspace, the default one.
		if own := c.KeyspaceByOriginalID(0); own != nil && own.Position.Id != uint32(state.DefaultKeyspace) {
			return own
		}
		return named(c)
	}
	return g
}

// recoveryPointLocation is a recovery point together with the archive generation (a base snapshot and the
// changes after it) that contains it.
type recoveryPointLocation struct {
	RecoveryPoint
	generation         *archiveGeneration
	keyspaceOriginalID uint32
}

// recoveryPointAt returns the recovery point just after the given change feed response, or nil if the
// keyspaces that the query needs cannot be restored to that point.
func (g RecoveryQuery) recoveryPointAt(
	r *archiveGeneration, at time.Time, response *metastorepb.ChangesResponse, c *changefeed.Cursor, k *changefeed.KeyspaceProgress,
) *recoveryPointLocation {
	if k == nil || response.More || !k.HasReceivedAllKeys {
		return nil
	}
	if !g.onlySelectedKeyspace && !c.HasReceivedAllKeys() {
		return nil
	}
	return &recoveryPointLocation{
		RecoveryPoint{Time: at, Keyspace: k.Description.GetName(), Revision: k.Position.Revision, SupportsTimeAndRevisionTarget: true},
		r, k.Position.Origin,
	}
}

// findRecoveryPoint returns the recovery point that the query selects.
func (a Archive) findRecoveryPoint(ctx context.Context, g RecoveryQuery) (*recoveryPointLocation, error) {
	all, err := a.loadSegments(ctx, g.Time)
	if err != nil {
		return nil, err
	}
	if g.Revision != 0 {
		return a.findPointByRevision(ctx, all, g)
	}
	if g.UseLatest {
		past, continuesInFuture := dropFutureSegments(all, time.Now())
		if continuesInFuture {
			return nil, failure.Errorf(failure.NoRecoveryPoint, "cannot determine the latest recovery point: change archive %q "+
				"extends to %s, which is in the future; a clock is wrong, so pass a time to --until",
				a.Name, newestSegment(all).lastRecordAt.Format(TargetTimeFormat))
		}
		all = past
	}
	return a.findPointByTime(ctx, all, g)
}

// timeSearchResult is the result of searching one generation for a target time.
type timeSearchResult struct {
	// recoveryPointBeforeTarget and recoveryPointAfterTarget are the nearest recovery points on each side of
	// the target time. Either is nil if none was found.
	recoveryPointBeforeTarget, recoveryPointAfterTarget *recoveryPointLocation
	// isWithinMaxLag is true if recoveryPointBeforeTarget is at most MaxRecoveryPointLag before the target
	// time, or if the query asks for the latest point.
	isWithinMaxLag bool
	// startsAfterTarget is true if the searched generation has no recovery point at or before the target
	// time.
	startsAfterTarget bool
}

// searchGenerationByTime finds the recovery points nearest to the target time in one generation (a base
// snapshot and the changes after it). If skipLater is true, it returns early when the whole generation is
// newer than the target time.
func (a Archive) searchGenerationByTime(
	ctx context.Context, r *archiveGeneration, g RecoveryQuery, skipLater bool,
) (s timeSearchResult, err error) {
	if skipLater && !g.UseLatest && r.segments[0].firstRecordAt.After(g.Time) {
		return timeSearchResult{startsAfterTarget: true}, nil
	}
	starts := r.scanStartIndexes()
	i := len(starts) - 1
	for i > 0 && !g.UseLatest && r.segments[starts[i]].firstRecordAt.After(g.Time) {
		if !g.onlySelectedKeyspace && starts[i] <= r.baseSnapshotEndIndex() {
			break
		}
		i--
	}
	err = retryWithDecreasingIndex(i, func(i int) (bool, error) {
		s = timeSearchResult{}
		sc := &generationScan{RecoveryQuery: g, generation: r}
		err := a.scanObjects(ctx, sc, starts[i], len(r.segments), nil, func(at time.Time, response *metastorepb.ChangesResponse) error {
			point := g.recoveryPointAt(r, at, response, &sc.feedCursor, g.selectKeyspace(&sc.feedCursor))
			if g.UseLatest || !at.After(g.Time) {
				if point != nil {
					s.recoveryPointBeforeTarget = point
					s.isWithinMaxLag = g.UseLatest || g.Time.Sub(at) <= MaxRecoveryPointLag
				}
				return nil
			}
			s.recoveryPointAfterTarget = point
			s.startsAfterTarget = s.recoveryPointBeforeTarget == nil
			skipGeneration := s.startsAfterTarget && skipLater
			if s.isWithinMaxLag || s.recoveryPointAfterTarget != nil || skipGeneration {
				return errStopIteration
			}
			return nil
		})
		return s.recoveryPointBeforeTarget == nil && sc.mayHaveSkippedRecoveryPoints, err
	})
	return s, err
}

// findPointByTime returns the newest recovery point at or before the target time.
func (a Archive) findPointByTime(ctx context.Context, all []segmentInfo, g RecoveryQuery) (*recoveryPointLocation, error) {
	var before, after *recoveryPointLocation
	// A skipped generation that is newer than the target; searched only to suggest a recovery point in the error.
	var later *archiveGeneration
	reached := false
	for _, r := range slices.Backward(buildGenerations(all)) {
		// This generation ends before the best recovery point found so far, so it cannot contain a better one.
		if before != nil && !r.endTime().After(before.Time) {
			continue
		}
		s, err := a.searchGenerationByTime(ctx, r, g, true)
		switch {
		case err != nil:
			return nil, err
		case s.recoveryPointAfterTarget != nil:
			after = s.recoveryPointAfterTarget
			later = nil
		case s.startsAfterTarget && !r.baseSnapshotEndTime().IsZero():
			later = r
		}
		isCloser := before != nil && s.recoveryPointBeforeTarget != nil &&
			s.recoveryPointBeforeTarget.Time.After(before.Time)
		if before == nil || isCloser {
			before = s.recoveryPointBeforeTarget
			reached = s.isWithinMaxLag
		}
		if reached && !g.UseLatest && !r.endTime().Before(g.Time) {
			break
		}
	}
	if reached {
		return before, a.checkGenerationNotTruncated(all, before.generation, g)
	}
	if later != nil {
		s, err := a.searchGenerationByTime(ctx, later, g, false)
		if err != nil {
			return nil, err
		}
		if s.recoveryPointAfterTarget != nil {
			after = s.recoveryPointAfterTarget
		}
	}
	return nil, a.noRecoveryPointError(g, before, after)
}

// checkGenerationNotTruncated returns an error if the changes in r end before the recovery target because a
// segment is missing from the archive.
func (a Archive) checkGenerationNotTruncated(all []segmentInfo, r *archiveGeneration, g RecoveryQuery) error {
	if !g.Time.IsZero() && !g.Time.After(r.endTime()) {
		return nil
	}
	return a.checkNoMissingSegments(all, func(s segmentInfo) bool { return s.lastRecordAt.After(r.endTime()) })
}

// noRecoveryPointError returns a NoRecoveryPoint error that lists the nearest recovery points.
func (a Archive) noRecoveryPointError(g RecoveryQuery, nearest ...*recoveryPointLocation) error {
	target := "the latest point"
	if g.Revision != 0 {
		target = fmt.Sprint("revision ", g.Revision)
		if !g.Time.IsZero() {
			target += " at or before " + g.Time.Format(TargetTimeFormat)
		}
	} else if !g.UseLatest {
		target = g.Time.Format(TargetTimeFormat)
	}
	var available []string
	for _, m := range nearest {
		switch {
		case m == nil:
		case g.Revision != 0:
			available = append(available, fmt.Sprint("revision ", m.Revision))
		default:
			available = append(available, m.Time.In(g.Time.Location()).Format(TargetTimeFormat))
		}
	}
	if len(available) == 0 {
		return failure.Errorf(failure.NoRecoveryPoint, "cannot find %s: change archive %q has no complete base snapshot of "+
			"keyspace %q; use --keyspace to select another keyspace", target, a.Name, g.keyspaceName)
	}
	return failure.Errorf(failure.NoRecoveryPoint,
		"cannot find %s of keyspace %q in change archive %q; nearest recovery points: %s", target, g.keyspaceName,
		a.Name, strings.Join(available, " and "))
}
