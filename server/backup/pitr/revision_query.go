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

// minRevisionBump is how far above a revision a history must be when it is first archived, to rule out that
// it ever had that revision. Only --bump-revision creates such a distance.
const minRevisionBump = 100_000_000

// findRevision returns the last point at which the keyspace had the target revision. Unless the query also
// has a time, findRevision fails if more than one history may have had that revision.
func (a Archive) findRevision(ctx context.Context, all []segment, g Query) (*match, error) {
	var runs, matches []*revisionRun
	for _, r := range slices.Backward(buildGenerations(all)) {
		if g.isAfterTarget(r.segments[0].first) || !g.Time.IsZero() && len(matches) > 0 && !r.endTime().After(matches[len(matches)-1].point.Time) {
			continue
		}
		more, err := a.searchRevision(ctx, r, g)
		if err != nil && len(matches) > 0 {
			return nil, fmt.Errorf("search older histories for revision %d (to skip the search, add %s): %w", g.Revision, matches[len(matches)-1].selectingFlag(), err)
		}
		if err != nil {
			return nil, err
		}
		runs = append(runs, more...)
		matches = g.matches(runs)
	}
	if len(matches) == 0 {
		return nil, a.revisionUnreachableError(ctx, runs, g)
	}
	if g.Time.IsZero() {
		isOtherCluster := func(u *revisionRun) bool {
			return failure.CheckCluster(strconv.FormatUint(u.clusterID, 16), g.clusterID) != nil
		}
		if sameCluster := slices.DeleteFunc(slices.Clone(runs), isOtherCluster); len(g.matches(sameCluster)) > 0 {
			runs, matches = sameCluster, g.matches(sameCluster)
		}
		if err := a.checkUnambiguous(g, runs, matches); err != nil {
			return nil, err
		}
	}
	chosen := matches[len(matches)-1]
	if chosen.last.Revision > g.Revision {
		return chosen.point, nil
	}
	return chosen.point, a.checkEnd(all, chosen.generation, g)
}

// rangesContainingRevision returns, for each revision history, the last range that contains the target
// revision, oldest first.
func (g Query) matches(runs []*revisionRun) (matches []*revisionRun) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(u *revisionRun) bool { return u.point == nil || u.point.Revision != g.Revision })
	slices.SortStableFunc(runs, func(a, b *revisionRun) int {
		if g.Time.IsZero() && a.archivedMillis != 0 && b.archivedMillis != 0 && a.archivedMillis != b.archivedMillis {
			return cmp.Compare(a.archivedMillis, b.archivedMillis) // the wall clock may have been wrong
		}
		return a.point.Time.Compare(b.point.Time)
	})
	for _, u := range runs {
		matches = append(slices.DeleteFunc(matches, func(earlier *revisionRun) bool { return u.continues(earlier, g.Revision) }), u)
	}
	return matches
}

// sharesRevisionWith reports whether rev denotes the same state in u as in an earlier range. This is the case
// if both ranges belong to the same revision history, and either overlap or the keyspace stayed at rev
// between them.
func (u *revisionRun) continues(earlier *revisionRun, rev int64) bool {
	previous, current := earlier.last, u.first
	stayed := previous.Revision == rev && current.Revision == rev && !u.rewound && (previous.Sum == current.Sum || previous.Sum == 0 || current.Sum == 0)
	return u.history == earlier.history && (stayed || !u.since.After(earlier.until))
}

// formatUntilFlag returns the --until flag that selects this range's recovery point, for error messages.
func (u *revisionRun) selectingFlag() string {
	return fmt.Sprintf("--until=%s (cluster %x)", u.point.Time.Format(TimeFormat), u.clusterID)
}

// checkUnambiguous returns an error that lists the choices if several histories contain the revision, or if a
// later history may have had the revision before it was archived.
func (a Archive) checkUnambiguous(g Query, runs, matches []*revisionRun) error {
	var choices []string
	for _, m := range matches {
		choices = append(choices, m.selectingFlag())
	}
	if len(matches) > 1 {
		return failure.Errorf(failure.TargetUnreachable, "revision %d of keyspace %q is ambiguous: change archive %q contains it in "+
			"%d histories; choose one by adding %s",
			g.Revision, g.keyspaceName, a.Name, len(matches), strings.Join(choices, " or "))
	}
	m := matches[0]
	if slices.ContainsFunc(runs, func(u *revisionRun) bool {
		above := u.first.Revision - g.Revision
		return (u.history != m.history || u.rewound) && u.since.After(m.point.Time) && above < minRevisionBump
	}) {
		return failure.Errorf(failure.TargetUnreachable, "revision %d of keyspace %q is ambiguous: change archive %q contains it "+
			"only in an abandoned history, but a later history may have had it too; to restore the abandoned history, add %s", g.Revision, g.keyspaceName, a.Name, choices[0])
	}
	return nil
}

// revisionUnreachableError returns an error that lists the nearest revisions that can be restored.
func (a Archive) revisionUnreachableError(ctx context.Context, runs []*revisionRun, g Query) error {
	var before *match
	var above *revisionRun
	for _, u := range runs {
		switch {
		case u.point != nil:
			if before == nil || u.point.Revision > before.Revision {
				before = u.point
			}
		case u.last.Revision > g.Revision && (u.next != nil || !u.generation.baseCompleteTime().IsZero()):
			if above == nil || u.last.Revision < above.last.Revision {
				above = u
			}
		}
	}
	if above == nil {
		return a.unreachableError(g, before)
	}
	after := above.next
	if after == nil { // the search stopped before the range's first recovery point
		s := &revisionScan{scan: scan{Query: g, generation: above.generation}, stopAtNext: true, startIndex: above.startIndex}
		if err := a.scan(ctx, &s.scan, s.startIndex, len(s.generation.segments), s.onCheckpoint, s.onRecord); err != nil {
			return err
		}
		if s.current != nil {
			after = s.current.next
		}
	}
	return a.unreachableError(g, before, after)
}
