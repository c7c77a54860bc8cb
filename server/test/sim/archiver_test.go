package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// This file simulates the archiver, which polls members for the changes of all keyspaces. Its responses are
// checked in recovery_points_test.go.

const (
	// compactionHoldTime replaces state.MaxCompactionHold, which is longer than a run.
	keepTime = 2 * time.Second
	// heldCompactionPause is the delay between two steps of a compaction that may be waiting for the
	// archiver.
	keptPause = 20 * millisecond
	// archiverID is ChangesRequest.Caller.
	archiverID = 1
)

// archiver sends one change feed request at a time. Like a client, it has its own random number generator.
type archiver struct {
	w   *world
	rng *rand.Rand
	// pause is the mean delay between a recovery point and the next request.
	pause int64
	// target is the process that received the last request.
	asked *process
	// all accumulates every response, and builds the next request.
	all   *changefeed.Contents
	round *round
	// holds has the compaction holds that members have granted.
	kept map[*state.Keyspace]keptRows
}

// archiveChain has the responses since the archiver last started a base snapshot. A restore reads only one
// chain.
type round struct {
	answers  []*metastorepb.ChangesResponse
	contents *changefeed.Contents
	// last is the chain's latest recovery point.
	last moment
}

// changesCall is a change feed request, together with what was known when it started.
type changesCall struct {
	r       *process
	request *metastorepb.ChangesRequest
	// began is the logical timestamp of the request, and timeout is how long the archiver waits.
	began, limit int64
	// acked has the highest acknowledged revision of each keyspace, and usable the keyspaces that existed.
	acked  map[*keyspace]int64
	usable []*keyspace
	// sources is owned by the request's goroutine until that goroutine exits.
	sources []changefeed.Source
}

// startArchiver starts an archiver for a fraction of the seeds. Running one for every seed would make the
// simulator much slower.
func (w *world) beginArchiver() {
	rng := rand.New(rand.NewPCG(w.seed, 997))
	oneIn, pause := 10, 200*millisecond
	if w.p.moves { // Some requests must fall within the short window in which a keyspace switches groups.
		oneIn, pause = 2, 50*millisecond
	}
	if rng.IntN(oneIn) != 1 && w.planted != plantStaleChanges && w.planted != plantSkippedRow {
		return
	}
	a := &archiver{w: w, rng: rng, pause: pause, all: newContents(), round: &round{contents: newContents()}, kept: map[*state.Keyspace]keptRows{}}
	w.archiver = a
	w.after(about(rng, second), a.follow)
	w.after(about(rng, 3*second), a.compact)
}

// newContents returns contents that do not need to be closed, because all rows of a run fit in memory.
func newContents() *changefeed.Contents { return changefeed.NewContents(changefeed.ContentsOptions{}) }

// poll sends the next request and reschedules itself, until fault injection stops.
func (a *archiver) follow() {
	w := a.w
	if w.calm {
		return
	}
	if a.rng.IntN(25) == 0 {
		a.all.BeginCopy()
		a.round = &round{contents: newContents()}
	}
	a.ask(1<<a.rng.IntN(12), func(more bool) {
		pause := about(a.rng, a.pause)
		if more {
			pause /= 10
		}
		w.after(pause, a.follow)
	})
}

// compact adds to the compactions of the nemesis, which are too rare to overtake the archiver.
func (a *archiver) compact() {
	w := a.w
	if w.calm {
		return
	}
	w.after(about(a.rng, 3*second), a.compact)
	if r := w.anyProcess(); r != nil {
		compact(w, r)
	}
}

// finish runs the archiver until it has caught up with the settled cluster.
func (a *archiver) finish() {
	w := a.w
	for deadline, done := w.now+healTime, false; !done; {
		answered := false
		if a.asked = w.leader(); a.asked == nil {
			w.runUntil(w.now+second, nil)
		}
		a.ask(1<<20, func(more bool) { answered, done = true, !more && a.round.contents.Complete() })
		if !w.runUntil(deadline, func() bool { return answered }) {
			w.failf("the archiver does not catch up")
		}
	}
}

// send sends a request, usually to the same member as before. It calls then with more set if the request did
// not reach a recovery point.
func (a *archiver) ask(maxBytes int, then func(more bool)) {
	w := a.w
	if a.asked == nil || a.asked.m.process != a.asked || !w.calm && a.rng.IntN(3) == 0 {
		a.asked = w.anyProcess()
	}
	if a.asked == nil {
		w.after(second, func() { then(true) })
		return
	}
	c := a.newCall(a.asked)
	c.r.ask(changesLane, "collect the sources of changes", c.collect, func(err error) {
		// The member keeps applying entries while the request waits to read.
		w.after(1+about(a.rng, 5*millisecond), func() {
			if err != nil || c.r.m.process != c.r {
				a.asked = nil
				then(true)
				return
			}
			then(a.read(c, maxBytes))
		})
	})
}

func (a *archiver) newCall(r *process) *changesCall {
	w := a.w
	c := &changesCall{r: r, request: a.all.Request(archiverID), began: w.stamp(), acked: map[*keyspace]int64{}}
	c.limit = second/2 + a.rng.Int64N(second)
	for _, k := range w.truth.keyspaces {
		c.acked[k] = k.ackedRev
	}
	c.usable = slices.DeleteFunc(append([]*keyspace{w.truth.first}, w.truth.current...), func(k *keyspace) bool { return !k.usable() })
	for i, p := range c.request.Positions {
		if w.planted == plantSkippedRow && p.Sub > 0 {
			c.request.Positions[i] = proto.CloneOf(p)
			c.request.Positions[i].Sub++
		}
	}
	return c
}

// collect collects the change feed sources, as package rpc does.
func (c *changesCall) collect(ctx context.Context) (err error) {
	r := c.r
	ctx, cancel := context.WithTimeout(ctx, duration(c.limit))
	defer cancel()
	if err := r.first.host.ReadBarrier(ctx); err != nil {
		return err
	}
	c.sources, err = changefeed.Sources(ctx, r.first.machine().Keyspace, r.all, func(ctx context.Context, k *state.Keyspace) error {
		if r.w.planted == plantStaleChanges {
			return nil
		}
		return r.all.Handle(k).ReadBarrier(ctx)
	})
	return err
}

// read serves a request on the member and processes the response. It returns true if the response did not
// reach a recovery point.
func (a *archiver) read(c *changesCall, maxBytes int) (more bool) {
	w := a.w
	w.setTime()
	a.checkKept(c)
	resp, err := changefeed.Read(c.sources, c.request, changefeed.ReadOptions{ClusterID: clusterID, MaxBytes: maxBytes, Now: time.Now().Add(keepTime - state.MaxCompactionHold)})
	if errors.Is(err, engine.ErrClosed) { // A snapshot has replaced the state.
		return true
	}
	if err != nil {
		w.failf("member %d: read changes: %v", c.r.m.id, err)
	}
	w.tracef("%d answers the archiver with %d keyspaces, deleted %v, more %v", c.r.m.id, len(resp.Keyspaces), resp.Deleted, resp.More)
	a.checkAnswer(c, resp)
	a.noteKept(c, resp)
	a.round.answers = append(a.round.answers, resp)
	if err := errors.Join(changefeed.CheckRows(resp), a.all.Add(resp), a.round.contents.Add(resp)); err != nil {
		w.failf("the archiver refuses the answer of member %d: %v", c.r.m.id, err)
	}
	if !resp.More {
		a.checkMoment(c)
	}
	return resp.More
}

// mayWaitForArchiver reports whether the run has an archiver and the group has a compaction that is not
// finished.
func (g *groupHost) mayWaitForArchiver() bool {
	if g.r.w.archiver == nil {
		return false
	}
	waits := func(k *state.Keyspace) bool { return k.HasKeys() && k.KV().CompactRev() > k.KV().OldestRetainedRev() }
	m := g.machine()
	return waits(m.Keyspace) || slices.ContainsFunc(m.Keyspaces(), waits) || slices.ContainsFunc(m.SoftDeleted(), waits)
}

// stepLater schedules the next apply step after a delay. Compaction holds expire by the synctest clock.
func (g *groupHost) stepLater() {
	if g.stepsLater {
		return
	}
	g.stepsLater = true
	g.r.after(keptPause, func() {
		g.stepsLater = false
		g.r.w.setTime()
		g.wake(applyOwner)
	})
}
