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
const bumpedRevisions = 100_000_000

// findRevision returns the last point at which the keyspace had the target revision. Unless the query also
// has a time, findRevision fails if more than one history may have had that revision.
func (a Archive) findRevision(ctx context.Context, all []segment, g Query) (*found, error) {
	var stretches, matches []*stretch
	for _, r := range slices.Backward(roundsOf(all)) {
		if g.isLate(r.segments[0].first) || !g.Time.IsZero() && len(matches) > 0 && !r.last().After(matches[len(matches)-1].point.Time) {
			continue
		}
		more, err := a.searchRevision(ctx, r, g)
		if err != nil && len(matches) > 0 {
			return nil, fmt.Errorf("search older histories for revision %d (to skip the search, add %s): %w", g.Revision, matches[len(matches)-1].choice(), err)
		}
		if err != nil {
			return nil, err
		}
		stretches = append(stretches, more...)
		matches = g.matches(stretches)
	}
	if len(matches) == 0 {
		return nil, a.revisionUnreachable(ctx, stretches, g)
	}
	if g.Time.IsZero() {
		ofOtherCluster := func(u *stretch) bool {
			return failure.CheckCluster(strconv.FormatUint(u.clusterID, 16), g.clusterID) != nil
		}
		if own := slices.DeleteFunc(slices.Clone(stretches), ofOtherCluster); len(g.matches(own)) > 0 {
			stretches, matches = own, g.matches(own)
		}
		if err := a.checkUnambiguous(g, stretches, matches); err != nil {
			return nil, err
		}
	}
	chosen := matches[len(matches)-1]
	if chosen.last.Revision > g.Revision {
		return chosen.point, nil
	}
	return chosen.point, a.checkEnd(all, chosen.round, g)
}

// matches returns, for each history, the last run that contains the target revision, oldest first.
func (g Query) matches(stretches []*stretch) (matches []*stretch) {
	stretches = slices.DeleteFunc(slices.Clone(stretches), func(u *stretch) bool { return u.point == nil || u.point.Revision != g.Revision })
	slices.SortStableFunc(stretches, func(a, b *stretch) int {
		if g.Time.IsZero() && a.archivedMillis != 0 && b.archivedMillis != 0 && a.archivedMillis != b.archivedMillis {
			return cmp.Compare(a.archivedMillis, b.archivedMillis) // the wall clock may have been wrong
		}
		return a.point.Time.Compare(b.point.Time)
	})
	for _, u := range stretches {
		matches = append(slices.DeleteFunc(matches, func(earlier *stretch) bool { return u.continues(earlier, g.Revision) }), u)
	}
	return matches
}

// continues reports whether rev denotes the same state in u as in an earlier run. This is the case if both
// runs belong to the same history, and either overlap or the keyspace stayed at rev between them.
func (u *stretch) continues(earlier *stretch, rev int64) bool {
	was, is := earlier.last, u.first
	stayed := was.Revision == rev && is.Revision == rev && !u.rewound && (was.Sum == is.Sum || was.Sum == 0 || is.Sum == 0)
	return u.history == earlier.history && (stayed || !u.since.After(earlier.until))
}

// selectingFlag returns the --until flag that selects this run's point, for error messages.
func (u *stretch) choice() string {
	return fmt.Sprintf("--until=%s (cluster %x)", u.point.Time.Format(TimeFormat), u.clusterID)
}

// checkUnambiguous returns an error that lists the choices if several histories contain the revision, or if a
// later history may have had the revision before it was archived.
func (a Archive) checkUnambiguous(g Query, stretches, matches []*stretch) error {
	var choices []string
	for _, m := range matches {
		choices = append(choices, m.choice())
	}
	if len(matches) > 1 {
		return failure.Errorf(failure.TargetUnreachable, "revision %d of keyspace %q is ambiguous: change archive %q contains it in "+
			"%d histories; choose one by adding %s",
			g.Revision, g.name, a.Name, len(matches), strings.Join(choices, " or "))
	}
	m := matches[0]
	if slices.ContainsFunc(stretches, func(u *stretch) bool {
		above := u.first.Revision - g.Revision
		return (u.history != m.history || u.rewound) && u.since.After(m.point.Time) && above < bumpedRevisions
	}) {
		return failure.Errorf(failure.TargetUnreachable, "revision %d of keyspace %q is ambiguous: change archive %q contains it "+
			"only in an abandoned history, but a later history may have had it too; to restore the abandoned history, add %s", g.Revision, g.name, a.Name, choices[0])
	}
	return nil
}

// revisionUnreachableError returns an error that lists the nearest revisions that can be restored.
func (a Archive) revisionUnreachable(ctx context.Context, stretches []*stretch, g Query) error {
	var before *found
	var above *stretch
	for _, u := range stretches {
		switch {
		case u.point != nil:
			if before == nil || u.point.Revision > before.Revision {
				before = u.point
			}
		case u.last.Revision > g.Revision && (u.next != nil || !u.round.wholeAt().IsZero()):
			if above == nil || u.last.Revision < above.last.Revision {
				above = u
			}
		}
	}
	if above == nil {
		return a.unreachable(g, before)
	}
	after := above.next
	if after == nil { // the search stopped before the run's first point
		s := &revisionScan{scan: scan{Query: g, round: above.round}, wantsNext: true, start: above.start}
		if err := a.scan(ctx, &s.scan, s.start, len(s.round.segments), s.started, s.add); err != nil {
			return err
		}
		if s.current != nil {
			after = s.current.next
		}
	}
	return a.unreachable(g, before, after)
}
