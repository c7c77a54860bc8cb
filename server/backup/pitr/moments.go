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

// Until selects a point in a change archive. With both Time and Revision, it is the last point with that revision
// that is not later than the time. The zero value selects none: a backup is meant.
type Target struct {
	Time     time.Time
	Latest   bool
	Revision int64
}

func (u Target) IsSet() bool { return u != Target{} }

// Moment is the moment that was chosen. It has all that was acknowledged a little before Time, and nothing that was
// written later. If a revision was asked for, the keyspace has all changes up to that one instead.
type Point struct {
	Time     time.Time `json:"time"`
	Keyspace string    `json:"keyspace"`
	Revision int64     `json:"revision"`
	// Pinnable tells the operator that this version takes Time and Revision together.
	Pinnable bool `json:"pinnable,omitempty"`
}

// momentFormat shows a time as --until takes it.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// String includes the flags that select exactly this point again.
func (m Point) String() string {
	return fmt.Sprintf("revision %[2]d of keyspace %[3]s (--until=%[1]s --until-revision=%[2]d --keyspace=%[3]s)", m.Time.Format(TimeFormat), m.Revision, m.Keyspace)
}

// maxDistance is how much earlier than the wanted time a moment may be.
const MaxPointDistance = 30 * time.Second

// goal is what a search looks for.
type Query struct {
	Target
	// pick returns the keyspace that is meant, nil if there is none. name is for messages.
	pick func(*changefeed.Cursor) *changefeed.Keyspace
	name string
	// alone says that no other keyspace is needed.
	alone bool
	// clusterID, if it is not empty, chooses among the histories that have the revision.
	clusterID string
}

// goalOf returns the goal for the keyspace with a name; empty: the default one.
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

// found is a point in a round.
type found struct {
	Point
	round  *round
	origin uint32
}

// pointAt returns the point after a response; nil if the goal cannot be restored to it.
func (g Query) pointAt(r *round, at time.Time, response *metastorepb.ChangesResponse, c *changefeed.Cursor, k *changefeed.Keyspace) *found {
	if k == nil || response.More || !k.Whole || !g.alone && !c.Whole() {
		return nil
	}
	return &found{Point{Time: at, Keyspace: k.Description.GetName(), Revision: k.Position.Revision, Pinnable: true}, r, k.Position.Origin}
}

// find returns the point that the goal selects.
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
			return nil, failure.Errorf(failure.TargetUnreachable, "the latest point is not known: the change archive %q continues until %s, which lies in the future; a clock is wrong, so give a time",
				a.Name, newestOf(all).last.Format(TimeFormat))
		}
		all = past
	}
	return a.findTime(ctx, all, g)
}

// timeSearch looks for a time in one round.
type timeSearch struct {
	// before and after are the nearest points, if there are any. reached means that before is the goal.
	before, after *found
	reached       bool
	// tooLate means that the round has no point before the time.
	tooLate bool
}

// searchTime scans a round around the time of the goal. With hurry, it does not look for after in a round that
// is too late.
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

// findTime returns the newest point that is not later than the time of the goal.
func (a Archive) findTime(ctx context.Context, all []segment, g Query) (*found, error) {
	var before, after *found
	var later *round // it may have a nearer point than after
	reached := false
	for _, r := range slices.Backward(roundsOf(all)) {
		if before != nil && !r.last().After(before.Time) { // an earlier round has a later point only if there were two archivers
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

// checkEnd returns an error if a round ends before the goal only because a segment is missing.
func (a Archive) checkEnd(all []segment, r *round, g Query) error {
	if !g.Time.IsZero() && !g.Time.After(r.last()) {
		return nil
	}
	return a.checkParents(all, func(s segment) bool { return s.last.After(r.last()) })
}

// unreachable names the nearest moments.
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
		return failure.Errorf(failure.TargetUnreachable, "%s cannot be restored: the change archive %q has no complete base snapshot with keyspace %q; --keyspace names another one", wanted, a.Name, g.name)
	}
	return failure.Errorf(failure.TargetUnreachable, "%s of keyspace %q cannot be restored from the change archive %q; the nearest that can: %s", wanted, g.name, a.Name, strings.Join(can, " and "))
}
