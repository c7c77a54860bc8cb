package pitr

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"metastore.io/metastore/server/backup/failure"
)

// revisionBumpDetectionThreshold is the smallest jump in revisions that is attributed to --bump-revision. If
// a restored cluster's first archived revision exceeds the target revision by this much, the cluster is
// assumed to have skipped the target revision rather than reused it.
const revisionBumpDetectionThreshold = 100_000_000

// findPointByRevision returns the last recovery point at which the keyspace had the target revision. A
// restored cluster can reuse a revision number for different data. If the target revision is ambiguous for
// that reason, findPointByRevision fails unless the query also specifies a time.
func (a Archive) findPointByRevision(ctx context.Context, all []segmentInfo, g RecoveryQuery) (*recoveryPointLocation, error) {
	var ranges, matches []*revisionRange
	for _, r := range slices.Backward(buildGenerations(all)) {
		predatesMatch := !g.Time.IsZero() && len(matches) > 0 &&
			!r.endTime().After(matches[len(matches)-1].pointBeforeTarget.Time)
		if g.isAfterTarget(r.segments[0].firstRecordAt) || predatesMatch {
			continue
		}
		more, err := a.searchGenerationByRevision(ctx, r, g)
		if err != nil && len(matches) > 0 {
			return nil, fmt.Errorf("search older parts of the change archive for revision %d (to skip the search, add %s): %w",
				g.Revision, matches[len(matches)-1].formatUntilFlag(), err)
		}
		if err != nil {
			return nil, err
		}
		ranges = append(ranges, more...)
		matches = g.rangesContainingRevision(ranges)
	}
	if len(matches) == 0 {
		return nil, a.revisionNotFoundError(ctx, ranges, g)
	}
	if g.Time.IsZero() {
		isOtherCluster := func(u *revisionRange) bool {
			return failure.CheckClusterID(strconv.FormatUint(u.clusterID, 16), g.clusterID) != nil
		}
		if sameCluster := slices.DeleteFunc(slices.Clone(ranges), isOtherCluster); len(g.rangesContainingRevision(sameCluster)) > 0 {
			ranges = sameCluster
			matches = g.rangesContainingRevision(sameCluster)
		}
		if err := a.checkRevisionUnambiguous(g, ranges, matches); err != nil {
			return nil, err
		}
	}
	chosen := matches[len(matches)-1]
	if chosen.endPosition.Revision > g.Revision {
		return chosen.pointBeforeTarget, nil
	}
	return chosen.pointBeforeTarget, a.checkGenerationNotTruncated(all, chosen.generation, g)
}

// rangesContainingRevision returns the revision ranges that contain the target revision, oldest first. If
// several ranges have the same keyspace contents at that revision, only the last is returned.
func (g RecoveryQuery) rangesContainingRevision(ranges []*revisionRange) (matches []*revisionRange) {
	ranges = slices.DeleteFunc(slices.Clone(ranges), func(u *revisionRange) bool {
		return u.pointBeforeTarget == nil || u.pointBeforeTarget.Revision != g.Revision
	})
	slices.SortStableFunc(ranges, func(a, b *revisionRange) int {
		if g.Time.IsZero() && a.archivedDurationAtPointMillis != 0 && b.archivedDurationAtPointMillis != 0 &&
			a.archivedDurationAtPointMillis != b.archivedDurationAtPointMillis {
			// Compare the archiver's total running time instead of timestamps, because the wall clock may have been
			// wrong.
			return cmp.Compare(a.archivedDurationAtPointMillis, b.archivedDurationAtPointMillis)
		}
		return a.pointBeforeTarget.Time.Compare(b.pointBeforeTarget.Time)
	})
	for _, u := range ranges {
		matches = append(slices.DeleteFunc(matches, func(earlier *revisionRange) bool {
			return u.hasSameDataAtRevision(earlier, g.Revision)
		}), u)
	}
	return matches
}

// hasSameDataAtRevision reports whether revision rev refers to the same data in u and in an earlier revision
// range. That is the case if the cluster was not restored between the two ranges, and they either overlap in
// time or the keyspace's revision stayed at rev between them.
func (u *revisionRange) hasSameDataAtRevision(earlier *revisionRange, rev int64) bool {
	previous, current := earlier.endPosition, u.startPosition
	checksumsAgree := previous.Sum == current.Sum || previous.Sum == 0 || current.Sum == 0
	stayed := previous.Revision == rev && current.Revision == rev && !u.revisionDecreasedAtStart && checksumsAgree
	isContinuous := stayed || !u.startTime.After(earlier.endTime)
	return u.revisionHistoryID == earlier.revisionHistoryID && isContinuous
}

// formatUntilFlag returns the --until flag that selects this range's recovery point, for error messages.
func (u *revisionRange) formatUntilFlag() string {
	return fmt.Sprintf("--until=%s (cluster %x)", u.pointBeforeTarget.Time.Format(TargetTimeFormat), u.clusterID)
}

// checkRevisionUnambiguous returns an error if the target revision could refer to different data, for example
// before and after a cluster restore. The error lists the --until values that resolve the ambiguity. The
// check also fails if a restored cluster may have reused the revision while the archiver was not running.
func (a Archive) checkRevisionUnambiguous(g RecoveryQuery, ranges, matches []*revisionRange) error {
	var choices []string
	for _, m := range matches {
		choices = append(choices, m.formatUntilFlag())
	}
	if len(matches) > 1 {
		return failure.Errorf(failure.NoRecoveryPoint, "revision %d of keyspace %q is ambiguous: change archive %q contains it in "+
			"%d histories; choose one by adding %s",
			g.Revision, g.keyspaceName, a.Name, len(matches), strings.Join(choices, " or "))
	}
	m := matches[0]
	if slices.ContainsFunc(ranges, func(u *revisionRange) bool {
		above := u.startPosition.Revision - g.Revision
		isOtherHistory := u.revisionHistoryID != m.revisionHistoryID || u.revisionDecreasedAtStart
		return isOtherHistory && u.startTime.After(m.pointBeforeTarget.Time) && above < revisionBumpDetectionThreshold
	}) {
		return failure.Errorf(failure.NoRecoveryPoint, "revision %d of keyspace %q is ambiguous: change archive %q contains it "+
			"only in an abandoned history, but a later history may have had it too; to restore the abandoned history, add %s",
			g.Revision, g.keyspaceName, a.Name, choices[0])
	}
	return nil
}

// revisionNotFoundError returns an error that lists the nearest revisions that can be restored.
func (a Archive) revisionNotFoundError(ctx context.Context, ranges []*revisionRange, g RecoveryQuery) error {
	var before *recoveryPointLocation
	var above *revisionRange
	for _, u := range ranges {
		switch {
		case u.pointBeforeTarget != nil:
			if before == nil || u.pointBeforeTarget.Revision > before.Revision {
				before = u.pointBeforeTarget
			}
		case u.endPosition.Revision > g.Revision:
			isRestorable := u.pointAfterTarget != nil || !u.generation.baseSnapshotEndTime().IsZero()
			if !isRestorable {
				continue
			}
			if above == nil || u.endPosition.Revision < above.endPosition.Revision {
				above = u
			}
		}
	}
	if above == nil {
		return a.noRecoveryPointError(g, before)
	}
	after := above.pointAfterTarget
	if after == nil { // the first scan ended before it reached a recovery point after the target revision, so scan further
		s := &revisionScan{
			generationScan:         generationScan{RecoveryQuery: g, generation: above.generation},
			stopAtPointAfterTarget: true, startObjectIndex: above.scanStartObjectIndex,
		}
		if err := a.scanObjects(ctx, &s.generationScan, s.startObjectIndex, len(s.generation.segments), s.onCheckpoint,
			s.onRecord); err != nil {
			return err
		}
		if s.currentRange != nil {
			after = s.currentRange.pointAfterTarget
		}
	}
	return a.noRecoveryPointError(g, before, after)
}
