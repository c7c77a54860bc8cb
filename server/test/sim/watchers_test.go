package sim

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// watcher is a client that watches keys. It connects to a member, waits for a while,
// reads all or some of the events, and then connects again, mostly to another member.
type watcher struct {
	w        *world
	keyspace *keyspace
	prefix   string
	// prevKV is set if the watcher requests previous values.
	prevKV bool
	// nextRev is the first revision that the watcher has not received.
	nextRev int64

	process *process
	stream  *watch.Stream
	hub     *watch.Hub // the hub that stream belongs to
}

var errStopWatching = errors.New("enough")

func (w *world) startWatchers() {
	for i := range w.p.watchers {
		w.watchKeyspace(w.oracle.defaultKeyspace, []string{"", "k", "lease/"}[i%3])
	}
}

// watchKeyspace adds a watcher of a prefix.
func (w *world) watchKeyspace(k *keyspace, prefix string) {
	x := &watcher{w: w, keyspace: k, prefix: prefix, prevKV: w.chance(0.5), nextRev: 1}
	if seen, _ := k.acked(); seen > 0 { // Resume after the last revision seen under this name.
		x.nextRev = seen + 1
	}
	w.watchers = append(w.watchers, x)
	w.after(w.jitter(second), x.connect)
}

// hubOf returns the watch hub of a keyspace, or nil if the process does not have the keyspace.
func (r *process) hubOf(k *keyspace) *watch.Hub {
	if k.id == state.DefaultKeyspace {
		return r.first.hub
	}
	s := r.clientView(k)
	if s == nil {
		return nil
	}
	hub := r.handleFor(k).Hub()
	// Clients may still read from the keyspace's previous placement, which the hub no longer follows.
	there := r.w.oracle.placements[s.ID()] == k.placementAt(r.first.applied())
	if there && hub.Rev() != s.KV().Rev() { // A stream would wait forever.
		r.w.failf("member %d: revision %d is published and %d readable%s", r.m.id, hub.Rev(), s.KV().Rev(), k)
	}
	return hub
}

func (x *watcher) connect() {
	if x.w.healing || x.keyspace.isDeleted() {
		return
	}
	if r := x.w.randomProcess(); r != nil {
		x.connectTo(r)
	}
	x.w.after(x.w.jitter(second), x.read)
}

func (x *watcher) connectTo(r *process) {
	hub := r.hubOf(x.keyspace)
	if hub == nil {
		return
	}
	x.process, x.hub, x.stream = r, hub, hub.NewStream()
	req := watch.CreateRequest{Key: []byte(x.prefix), RangeEnd: []byte{0}, StartRevision: x.nextRev, PrevKV: x.prevKV}
	if x.prefix != "" {
		req.RangeEnd = []byte(x.prefix[:len(x.prefix)-1] + string(x.prefix[len(x.prefix)-1]+1))
	}
	x.w.tracef("watcher of %q%s goes on at %d on %d", x.prefix, x.keyspace, x.nextRev, r.m.id)
	if err := x.stream.CreateWatcher(context.Background(), req); err != nil {
		x.w.failf("watch on member %d: %v", r.m.id, err)
	}
}

func (x *watcher) read() {
	if x.w.healing {
		return
	}
	responses := noLimit
	if x.w.chance(0.3) {
		responses = 1 + x.w.rng.IntN(4)
	}
	x.collect(responses)
	x.w.after(x.w.jitter(300*millisecond), x.connect)
}

// collect reads events up to the newest published revision, but at most the given number of responses. It
// then closes the stream.
func (x *watcher) collect(responses int) {
	s, r := x.stream, x.process
	if s == nil {
		return
	}
	x.stream = nil
	if r.m.process != r || r.m.pausedUntil > x.w.now {
		s.Close() // The process has exited or is paused.
		return
	}
	if hub := r.hubOf(x.keyspace); hub == nil || hub != x.hub || x.nextRev > hub.Rev()+1 {
		s.Close() // The keyspace was deleted or undeleted, or the member does not have the revision yet.
		return
	}
	if x.hub.IsReplaySuspended() { // The hub sends nothing until the member has caught up.
		s.Close()
		return
	}
	if err := s.RequestProgress(context.Background()); err != nil {
		x.w.failf("watch on member %d: %v", r.m.id, err)
	}
	var got []*mvccpb.Event
	err := s.Run(context.Background(), func(resp watch.Response) error {
		got = append(got, resp.Events()...)
		responses--
		switch {
		case resp.Canceled && x.w.bug == bugCompactionNotReported && slices.Contains(x.keyspace.revGaps, resp.CompactRevision):
			x.checkComplete(got, x.hub.Rev())
			return errStopWatching
		case resp.Canceled:
			x.checkCompacted(got, resp.CompactRevision)
			return errStopWatching
		case resp.WatchID == watch.InvalidWatchID:
			x.checkComplete(got, resp.Revision)
			return errStopWatching
		case responses <= 0 && len(got) > 0:
			// A client that disconnects here resumes after the last revision that it saw, so that revision
			// must be complete.
			x.checkComplete(got, got[len(got)-1].Kv.ModRevision)
			return errStopWatching
		}
		return nil
	})
	if !errors.Is(err, errStopWatching) {
		x.w.failf("watch on member %d: %v", r.m.id, err)
	}
}

// drain reads all events from a member. It needs a second attempt if a compaction cancels the watcher.
func (x *watcher) drain(r *process) {
	for range 2 {
		x.connectTo(r)
		x.collect(noLimit)
	}
}

// checkComplete checks that the watcher received every event up to rev exactly once and in order.
func (x *watcher) checkComplete(got []*mvccpb.Event, rev int64) {
	for _, at := range x.keyspace.revGaps {
		if x.nextRev < at && at <= rev {
			x.w.failf("watcher of %q%s on member %d goes on from revision %d to %d, although the keyspace has other contents since %d",
				x.prefix, x.keyspace, x.process.m.id, x.nextRev, rev, at)
		}
	}
	want := x.expected(x.nextRev, rev)
	x.compare(got, want)
	x.w.stats[watchedCount] += len(got)
	x.nextRev = max(x.nextRev, rev+1)
}

// checkCompacted checks the events that arrived before a compaction canceled the watcher, and resumes at the
// compaction revision.
func (x *watcher) checkCompacted(got []*mvccpb.Event, compact int64) {
	want := x.expected(x.nextRev, x.keyspace.rev)
	if len(got) > len(want) {
		x.w.failf("watcher of %q%s: %d events from revision %d on, there are %d", x.prefix, x.keyspace, len(got), x.nextRev, len(want))
	}
	x.compare(got, want[:len(got)])
	if compact <= x.nextRev {
		x.w.failf("watcher of %q%s at revision %d ends for the compaction of %d", x.prefix, x.keyspace, x.nextRev, compact)
	}
	x.nextRev = compact
}

func (x *watcher) expected(from, to int64) (want []*mvccpb.Event) {
	for _, ev := range x.keyspace.allEvents {
		if rev := ev.Kv.ModRevision; rev >= from && rev <= to && strings.HasPrefix(string(ev.Kv.Key), x.prefix) {
			want = append(want, ev)
		}
	}
	return want
}

func (x *watcher) compare(got, want []*mvccpb.Event) {
	for i := range max(len(got), len(want)) {
		g, v := "nothing", "nothing"
		if i < len(got) {
			g = formatEvent(got[i])
			x.comparePrev(got[i])
		}
		if i < len(want) {
			v = formatEvent(want[i])
		}
		if g != v {
			x.w.failf("watcher of %q%s on member %d from revision %d on: event %d of %d is\n%s\nnot\n%s", x.prefix,
				x.keyspace, x.process.m.id, x.nextRev, i, len(want), g, v)
		}
	}
}

// comparePrev checks that an event has the correct previous value. The value may be missing only if it may
// have been compacted.
func (x *watcher) comparePrev(ev *mvccpb.Event) {
	before := x.keyspace.valueAt(string(ev.Kv.Key), ev.Kv.ModRevision-1)
	if ev.PrevKv == nil {
		if x.prevKV && before != "" && x.process.clientView(x.keyspace).KV().CompactRev() < ev.Kv.ModRevision-1 {
			x.w.failf("watcher of %q%s on member %d: the event of %s at revision %d lacks the previous value %q",
				x.prefix, x.keyspace, x.process.m.id, ev.Kv.Key, ev.Kv.ModRevision, before)
		}
		return
	}
	if !x.prevKV || !bytes.Equal(ev.PrevKv.Value, []byte(before)) {
		x.w.failf("watcher of %q%s on member %d: the event of %s at revision %d has the previous value %q, which was %q",
			x.prefix, x.keyspace, x.process.m.id, ev.Kv.Key, ev.Kv.ModRevision, ev.PrevKv.Value, before)
	}
}

// lossySource implements bugDropLagging: its history sometimes omits the first revision that an unsynced
// watcher needs.
type lossySource struct {
	watch.HistorySource
	w *world
}

func (f lossySource) History(
	from, to int64, maxBytes, largeBytes int, wanted mvcc.HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error,
) (int64, error) {
	dropped := f.w.chance(0.1)
	return f.HistorySource.History(from, to, maxBytes, largeBytes, wanted, func(rev int64, evs []*mvccpb.Event) error {
		if dropped && rev == from {
			return nil
		}
		return fn(rev, evs)
	})
}

// source returns the source from which the hub reads history.
func (g *groupDriver) source(m *state.Machine) watch.HistorySource {
	if g.r.w.bug == bugDropLagging {
		return lossySource{m.KV(), g.r.w}
	}
	return m.KV()
}
