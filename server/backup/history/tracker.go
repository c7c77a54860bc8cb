package history

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/failure"
)

// tracker turns the rows of a source into calls of a Visitor.
type tracker struct {
	Query
	visitor  Visitor
	coverage Coverage
	// current has the selected keys that exist.
	current map[string]Version
	// The visitor gets changes once started is set, and until stopped is.
	started, reachedUntil, stopped bool
}

func newTracker(q Query, v Visitor, source string) *tracker {
	return &tracker{Query: q, visitor: v, coverage: Coverage{Source: source, Gaps: []Gap{}}, current: map[string]Version{}}
}

// newVersion copies what the query needs of a row.
func (q Query) newVersion(kv *mvccpb.KeyValue, revision int64, deleted bool) Version {
	v := Version{
		Key:       string(kv.Key),
		Point:     Point{Revision: revision},
		Deleted:   deleted,
		SizeBytes: len(kv.Value),
		Lease:     kv.Lease,
		checksum:  crc32.ChecksumIEEE(kv.Value),
	}
	if q.KeepValues {
		v.Value = bytes.Clone(kv.Value)
	}
	return v
}

// ApplyTo updates a set of existing keys with v.
func (v Version) ApplyTo(keys map[string]Version) {
	if v.Deleted {
		delete(keys, v.Key)
	} else {
		keys[v.Key] = v
	}
}

func (t *tracker) apply(v Version) {
	v.ApplyTo(t.current)
	if t.started && !t.stopped {
		t.visitor.Changed(v)
	}
}

// start reports the current keys as the state at p.
func (t *tracker) start(p Point) {
	if t.started {
		return
	}
	t.started = true
	t.coverage.Start = p
	t.coverage.Truncated = !t.Since.IsSet() && p.Revision > 1
	for _, v := range inRevisionOrder(t.current) {
		t.visitor.Existing(v)
	}
}

func (t *tracker) reachUntil(p Point) {
	if t.reachedUntil {
		return
	}
	t.reachedUntil = true
	if t.stopped = !t.visitor.ReachedUntil(); t.stopped {
		t.coverage.End = p
	}
}

// crossGap reports a gap, and how the keys after it differ from the current ones.
func (t *tracker) crossGap(g Gap, after map[string]Version) {
	if t.started && !t.stopped {
		t.coverage.Gaps = append(t.coverage.Gaps, g)
		t.visitor.Gap(g)
	}
	for _, v := range inRevisionOrder(after) {
		if old, ok := t.current[v.Key]; !ok || !old.isSameAs(v) {
			v.InGap = true
			t.apply(v)
		}
	}
	for _, old := range inRevisionOrder(t.current) {
		if _, exists := after[old.Key]; !exists {
			t.apply(Version{Key: old.Key, Point: Point{Revision: g.To.Revision}, Deleted: true, InGap: true})
		}
	}
}

func (t *tracker) finish(end Point) Coverage {
	if !t.stopped {
		t.coverage.End = end
	}
	return t.coverage
}

// revisionWindow drives a tracker for a source that has revisions, but neither times nor gaps.
type revisionWindow struct {
	*tracker
	since, until, newest int64
}

// newRevisionWindow checks that the query lies between the revisions of the source.
func newRevisionWindow(t *tracker, compacted, newest int64) (*revisionWindow, error) {
	oldest := max(compacted, 1)
	for _, p := range []Point{t.Since, t.Until} {
		switch {
		case !p.Time.IsZero():
			return nil, failure.Errorf(failure.InvalidArgument, "%s records no times: specify a revision from %d to %d, or "+
				"read a change archive with --from and --name", t.coverage.Source, oldest, newest)
		case p.IsSet() && p.Revision < oldest:
			return nil, failure.Errorf(failure.NoRecoveryPoint, "revision %d has been compacted: %s starts at revision %d; "+
				"read a change archive or an older backup with --from and --name", p.Revision, t.coverage.Source, oldest)
		case p.Revision > newest:
			return nil, failure.Errorf(failure.NoRecoveryPoint, "revision %d is after the end of %s, which is revision %d",
				p.Revision, t.coverage.Source, newest)
		}
	}
	w := &revisionWindow{tracker: t, since: cmp.Or(t.Since.Revision, oldest), until: t.Until.Revision, newest: newest}
	if w.until != 0 && w.until < w.since {
		return nil, errUntilBeforeSince
	}
	return w, nil
}

var errUntilBeforeSince = failure.Errorf(failure.InvalidArgument, "--until is before --since")

// add takes the versions in the order of their revisions. The order of those up to w.since matters only per key.
func (w *revisionWindow) add(v Version) {
	w.advanceTo(v.Revision)
	w.apply(v)
}

func (w *revisionWindow) advanceTo(revision int64) {
	if revision > w.since {
		w.start(Point{Revision: w.since})
	}
	if w.until != 0 && revision > w.until {
		w.reachUntil(Point{Revision: w.until})
	}
}

func (w *revisionWindow) close() Coverage {
	w.advanceTo(w.newest + 1)
	return w.finish(Point{Revision: w.newest})
}

func inRevisionOrder(keys map[string]Version) []Version {
	return slices.SortedFunc(maps.Values(keys), func(a, b Version) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Key, b.Key))
	})
}
