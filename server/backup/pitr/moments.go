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

// Target specifies a recovery point in a change archive. If both Time and Revision are set, it selects the
// last point with that revision at or before that time. The zero value means that the source is a backup, not
// a change archive.
type Target struct {
	Time     time.Time
	Latest   bool
	Revision int64
}

// IsSet reports whether a target was specified.
func (u Target) IsSet() bool { return u != Target{} }

// Point is the recovery point that a Target resolved to. It includes all writes acknowledged until shortly
// before Time, and none made after Time. If the target had a revision, Keyspace instead includes exactly the
// changes up to that revision.
type Point struct {
	Time     time.Time `json:"time"`
	Keyspace string    `json:"keyspace"`
	Revision int64     `json:"revision"`
	// Pinnable tells the operator that this version accepts --until and --until-revision together, which
	// selects the same point again.
	Pinnable bool `json:"pinnable,omitempty"`
}

// TimeFormat formats times so that they can be passed to --until.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// String describes the point, including the flags that select it again.
func (m Point) String() string {
	return fmt.Sprintf("revision %[2]d of keyspace %[3]s (--until=%[1]s --until-revision=%[2]d --keyspace=%[3]s)", m.Time.Format(TimeFormat), m.Revision, m.Keyspace)
}

// MaxPointDistance is the maximum time by which a recovery point may precede the target time.
const MaxPointDistance = 30 * time.Second

// Query describes a search for a recovery point.
type Query struct {
	Target
	// selectKeyspace returns the keyspace that the query refers to, or nil if it does not exist. keyspaceName
	// is used in error messages.
	pick func(*changefeed.Cursor) *changefeed.Keyspace
	name string
	// onlyKeyspace reports that the other keyspaces need not be restorable.
	alone bool
	// clusterID, if not empty, selects among the histories that contain the revision.
	clusterID string
}

// NewQuery returns a query for the named keyspace. An empty name means the default keyspace.
func NewQuery(u Target, name string, alone bool) Query {
	if name == "" {
		name = changefeed.DefaultName
	}
	return Query{Target: u, name: name, alone: alone, pick: func(c *changefeed.Cursor) *changefeed.Keyspace { return c.Find(name) }}
}

// PreferOwnKeyspace returns a query that ignores the keyspace name if the archive was written through the
// address of a single keyspace, and selects that keyspace instead.
func (g Query) PreferOwnKeyspace() Query {
	named := g.pick
	g.pick = func(c *changefeed.Cursor) *changefeed.Keyspace {
		// The changes of a cluster can have a single keyspace for a time. That one is not the tenant's.
		if own := c.Get(0); own != nil && own.Position.Id != uint32(state.DefaultKeyspace) {
			return own
		}
		return named(c)
	}
	return g
}

// match is a recovery point together with the generation that contains it.
type found struct {
	Point
	round  *round
	origin uint32
}

// pointAt returns the recovery point just after a response, or nil if the keyspaces that the query needs
// cannot be restored there.
func (g Query) pointAt(r *round, at time.Time, response *metastorepb.ChangesResponse, c *changefeed.Cursor, k *changefeed.Keyspace) *found {
	if k == nil || response.More || !k.Whole || !g.alone && !c.Whole() {
		return nil
	}
	return &found{Point{Time: at, Keyspace: k.Description.GetName(), Revision: k.Position.Revision, Pinnable: true}, r, k.Position.Origin}
}

// find returns the recovery point that the query selects.
func (a Archive) find(ctx context.Context, g Query) (*found, error) {
	all, err := a.segments(ctx, g.Time)
	if err != nil {
		return nil, err
	}
	if g.Revision != 0 {
		return a.findRevision(ctx, all, g)
	}
	if g.Latest {
		past, goesOn := upToNow(all, time.Now())
		if goesOn {
			return nil, failure.Errorf(failure.TargetUnreachable, "cannot determine the latest recovery point: change archive %q "+
				"extends to %s, which is in the future; a clock is wrong, so pass a time to --until",
				a.Name, newestOf(all).last.Format(TimeFormat))
		}
		all = past
	}
	return a.findTime(ctx, all, g)
}

// timeSearch is the result of searching one generation for a target time.
type timeSearch struct {
	// before and after are the nearest points on each side of the target, or nil. reached reports that before
	// satisfies the query.
	before, after *found
	reached       bool
	// startsLater reports that the generation has no point at or before the target time.
	tooLate bool
}

// searchTime scans a generation around the target time. If skipLater is true, it does not look for the
// following point in a generation that starts after the target.
func (a Archive) searchTime(ctx context.Context, r *round, g Query, hurry bool) (s timeSearch, err error) {
	if hurry && !g.Latest && r.segments[0].first.After(g.Time) {
		return timeSearch{tooLate: true}, nil
	}
	starts := r.starts()
	i := len(starts) - 1
	for i > 0 && !g.Latest && r.segments[starts[i]].first.After(g.Time) && (g.alone || starts[i] > r.wholeIndex()) {
		i--
	}
	err = stepBack(i, func(i int) (bool, error) {
		s = timeSearch{}
		sc := &scan{Query: g, round: r}
		err := a.scan(ctx, sc, starts[i], len(r.segments), nil, func(at time.Time, response *metastorepb.ChangesResponse) error {
			now := g.pointAt(r, at, response, &sc.cursor, g.pick(&sc.cursor))
			if g.Latest || !at.After(g.Time) {
				if now != nil {
					s.before, s.reached = now, g.Latest || g.Time.Sub(at) <= MaxPointDistance
				}
				return nil
			}
			s.after, s.tooLate = now, s.before == nil
			if s.reached || s.after != nil || s.tooLate && hurry {
				return errStop
			}
			return nil
		})
		return s.before == nil && sc.skippedPoints, err
	})
	return s, err
}

// findTime returns the newest point at or before the target time.
func (a Archive) findTime(ctx context.Context, all []segment, g Query) (*found, error) {
	var before, after *found
	var later *round // a skipped generation that may have a nearer point than after
	reached := false
	for _, r := range slices.Backward(roundsOf(all)) {
		if before != nil && !r.last().After(before.Time) { // an older generation can have a later point only if two archivers ran
			continue
		}
		s, err := a.searchTime(ctx, r, g, true)
		switch {
		case err != nil:
			return nil, err
		case s.after != nil:
			after, later = s.after, nil
		case s.tooLate && !r.wholeAt().IsZero():
			later = r
		}
		if before == nil || s.before != nil && s.before.Time.After(before.Time) {
			before, reached = s.before, s.reached
		}
		if reached && !g.Latest && !r.last().Before(g.Time) {
			break
		}
	}
	if reached {
		return before, a.checkEnd(all, before.round, g)
	}
	if later != nil {
		s, err := a.searchTime(ctx, later, g, false)
		if err != nil {
			return nil, err
		}
		if s.after != nil {
			after = s.after
		}
	}
	return nil, a.unreachable(g, before, after)
}

// checkEnd returns an error if a generation ends before the target only because a segment is missing.
func (a Archive) checkEnd(all []segment, r *round, g Query) error {
	if !g.Time.IsZero() && !g.Time.After(r.last()) {
		return nil
	}
	return a.checkParents(all, func(s segment) bool { return s.last.After(r.last()) })
}

// unreachableError returns a TargetUnreachable error that lists the nearest recovery points.
func (a Archive) unreachable(g Query, nearest ...*found) error {
	wanted := "the latest point"
	if g.Revision != 0 {
		wanted = fmt.Sprint("revision ", g.Revision)
		if !g.Time.IsZero() {
			wanted += " at or before " + g.Time.Format(TimeFormat)
		}
	} else if !g.Latest {
		wanted = g.Time.Format(TimeFormat)
	}
	var can []string
	for _, m := range nearest {
		switch {
		case m == nil:
		case g.Revision != 0:
			can = append(can, fmt.Sprint("revision ", m.Revision))
		default:
			can = append(can, m.Time.In(g.Time.Location()).Format(TimeFormat))
		}
	}
	if len(can) == 0 {
		return failure.Errorf(failure.TargetUnreachable, "cannot restore %s: change archive %q has no complete base snapshot of "+
			"keyspace %q; use --keyspace to select another keyspace", wanted, a.Name, g.name)
	}
	return failure.Errorf(failure.TargetUnreachable, "cannot restore %s of keyspace %q from change archive %q; nearest recovery points: %s", wanted, g.name, a.Name, strings.Join(can, " and "))
}
