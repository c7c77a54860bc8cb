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

// RecoveryPoint is the point in a change archive that a RecoveryTarget resolved to. It includes all writes
// acknowledged until shortly before Time, and none made after Time. If the target had a revision, Keyspace
// instead includes exactly the changes up to that revision.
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
	selectKeyspace func(*changefeed.Cursor) *changefeed.Keyspace
	keyspaceName   string
	// onlyKeyspace reports that the other keyspaces need not be restorable.
	onlyKeyspace bool
	// clusterID, if not empty, selects among the histories that contain the revision.
	clusterID string
}

// NewQuery returns a query for the named keyspace. An empty name means the default keyspace.
func NewQuery(target Target, name string, onlyKeyspace bool) Query {
	if name == "" {
		name = changefeed.DefaultName
	}
	return Query{Target: target, keyspaceName: name, onlyKeyspace: onlyKeyspace, selectKeyspace: func(c *changefeed.Cursor) *changefeed.Keyspace { return c.Find(name) }}
}

// PreferOwnKeyspace returns a query that ignores the keyspace name if the archive was written through the
// address of a single keyspace, and selects that keyspace instead.
func (g Query) PreferOwnKeyspace() Query {
	named := g.selectKeyspace
	g.selectKeyspace = func(c *changefeed.Cursor) *changefeed.Keyspace {
		// An archive of a whole cluster may also contain only one keyspace for a time, which must not be
		// mistaken for the tenant's.
		if own := c.Get(0); own != nil && own.Position.Id != uint32(state.DefaultKeyspace) {
			return own
		}
		return named(c)
	}
	return g
}

// match is a recovery point together with the generation that contains it.
type match struct {
	Point
	generation *generation
	origin     uint32
}

// pointAt returns the recovery point just after a response, or nil if the keyspaces that the query needs
// cannot be restored there.
func (g Query) pointAt(r *generation, at time.Time, response *metastorepb.ChangesResponse, c *changefeed.Cursor, k *changefeed.Keyspace) *match {
	if k == nil || response.More || !k.Complete || !g.onlyKeyspace && !c.Complete() {
		return nil
	}
	return &match{Point{Time: at, Keyspace: k.Description.GetName(), Revision: k.Position.Revision, Pinnable: true}, r, k.Position.Origin}
}

// find returns the recovery point that the query selects.
func (a Archive) find(ctx context.Context, g Query) (*match, error) {
	all, err := a.loadSegments(ctx, g.Time)
	if err != nil {
		return nil, err
	}
	if g.Revision != 0 {
		return a.findRevision(ctx, all, g)
	}
	if g.Latest {
		past, continuesInFuture := withoutFuture(all, time.Now())
		if continuesInFuture {
			return nil, failure.Errorf(failure.TargetUnreachable, "cannot determine the latest recovery point: change archive %q "+
				"extends to %s, which is in the future; a clock is wrong, so pass a time to --until",
				a.Name, newestSegment(all).last.Format(TimeFormat))
		}
		all = past
	}
	return a.findTime(ctx, all, g)
}

// timeSearch is the result of searching one generation for a target time.
type timeSearch struct {
	// pointBefore and pointAfter are the nearest recovery points on each side of the target time, or nil.
	// targetReached reports that pointBefore satisfies the query.
	before, after *match
	reached       bool
	// startsLater reports that the generation has no point at or before the target time.
	startsLater bool
}

// searchTime scans a generation around the target time. If skipLater is true, it does not look for the
// following point in a generation that starts after the target.
func (a Archive) searchTime(ctx context.Context, r *generation, g Query, skipLater bool) (s timeSearch, err error) {
	if skipLater && !g.Latest && r.segments[0].first.After(g.Time) {
		return timeSearch{startsLater: true}, nil
	}
	starts := r.scanStarts()
	i := len(starts) - 1
	for i > 0 && !g.Latest && r.segments[starts[i]].first.After(g.Time) && (g.onlyKeyspace || starts[i] > r.baseCompleteIndex()) {
		i--
	}
	err = retryFromEarlier(i, func(i int) (bool, error) {
		s = timeSearch{}
		sc := &scan{Query: g, generation: r}
		err := a.scan(ctx, sc, starts[i], len(r.segments), nil, func(at time.Time, response *metastorepb.ChangesResponse) error {
			point := g.pointAt(r, at, response, &sc.cursor, g.selectKeyspace(&sc.cursor))
			if g.Latest || !at.After(g.Time) {
				if point != nil {
					s.before, s.reached = point, g.Latest || g.Time.Sub(at) <= MaxPointDistance
				}
				return nil
			}
			s.after, s.startsLater = point, s.before == nil
			if s.reached || s.after != nil || s.startsLater && skipLater {
				return errStop
			}
			return nil
		})
		return s.before == nil && sc.skippedPoints, err
	})
	return s, err
}

// findTime returns the newest point at or before the target time.
func (a Archive) findTime(ctx context.Context, all []segment, g Query) (*match, error) {
	var before, after *match
	var later *generation // a skipped generation that may have a nearer point than after
	reached := false
	for _, r := range slices.Backward(buildGenerations(all)) {
		if before != nil && !r.endTime().After(before.Time) { // an older generation can have a later point only if two archivers ran
			continue
		}
		s, err := a.searchTime(ctx, r, g, true)
		switch {
		case err != nil:
			return nil, err
		case s.after != nil:
			after, later = s.after, nil
		case s.startsLater && !r.baseCompleteTime().IsZero():
			later = r
		}
		if before == nil || s.before != nil && s.before.Time.After(before.Time) {
			before, reached = s.before, s.reached
		}
		if reached && !g.Latest && !r.endTime().Before(g.Time) {
			break
		}
	}
	if reached {
		return before, a.checkEnd(all, before.generation, g)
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
	return nil, a.unreachableError(g, before, after)
}

// checkEnd returns an error if a generation ends before the target only because a segment is missing.
func (a Archive) checkEnd(all []segment, r *generation, g Query) error {
	if !g.Time.IsZero() && !g.Time.After(r.endTime()) {
		return nil
	}
	return a.checkParents(all, func(s segment) bool { return s.last.After(r.endTime()) })
}

// unreachableError returns a TargetUnreachable error that lists the nearest recovery points.
func (a Archive) unreachableError(g Query, nearest ...*match) error {
	target := "the latest point"
	if g.Revision != 0 {
		target = fmt.Sprint("revision ", g.Revision)
		if !g.Time.IsZero() {
			target += " at or before " + g.Time.Format(TimeFormat)
		}
	} else if !g.Latest {
		target = g.Time.Format(TimeFormat)
	}
	var available []string
	for _, m := range nearest {
		switch {
		case m == nil:
		case g.Revision != 0:
			available = append(available, fmt.Sprint("revision ", m.Revision))
		default:
			available = append(available, m.Time.In(g.Time.Location()).Format(TimeFormat))
		}
	}
	if len(available) == 0 {
		return failure.Errorf(failure.TargetUnreachable, "cannot restore %s: change archive %q has no complete base snapshot of "+
			"keyspace %q; use --keyspace to select another keyspace", target, a.Name, g.keyspaceName)
	}
	return failure.Errorf(failure.TargetUnreachable, "cannot restore %s of keyspace %q from change archive %q; nearest recovery points: %s", target, g.keyspaceName, a.Name, strings.Join(available, " and "))
}
