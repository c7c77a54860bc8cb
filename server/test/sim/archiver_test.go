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

// This file has the archiver, which asks members for the changes of all keyspaces, as backup.Follower does.
// The checks of its answers are in moments_test.go.

const (
	// keepTime takes the place of state.KeepTime, which is longer than a run.
	keepTime = 2 * time.Second
	// keptPause is between two steps of a compaction that may be waiting for the archiver.
	keptPause = 20 * millisecond
	// archiverID is ChangesRequest.Caller.
	archiverID = 1
)

// archiver makes one call at a time. It has random numbers of its own, see client.
type archiver struct {
	w   *world
	rng *rand.Rand
	// pause is the mean time between a moment and the next call.
	pause int64
	// asked is the process that got the last call.
	asked *process
	// all has taken every answer, and makes the requests.
	all   *changefeed.Contents
	round *round
	// kept has the rows that members have promised to keep.
	kept map[*state.Keyspace]keptRows
}

// round has the answers since the archiver last began a copy of all keys. A restore reads only one round.
type round struct {
	answers  []*metastorepb.ChangesResponse
	contents *changefeed.Contents
	// last is the last moment of the round.
	last moment
}

// changesCall is a call for changes, with what was known when it began.
type changesCall struct {
	r       *process
	request *metastorepb.ChangesRequest
	// began is a stamp. limit is how long the archiver waits.
	began, limit int64
	// acked has the highest acknowledged revision of each keyspace, and usable the keyspaces that existed.
	acked  map[*keyspace]int64
	usable []*keyspace
	// sources belong to the goroutine of the request until it has ended.
	sources []changefeed.Source
}

// beginArchiver gives some seeds an archiver. More would make the simulator much slower.
func (w *world) beginArchiver() {
	rng := rand.New(rand.NewPCG(w.seed, 997))
	oneIn, pause := 10, 200*millisecond
	if w.p.moves { // some calls have to fall into the short time in which a keyspace changes its place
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

// newContents makes contents that need no Close, since the rows of a run fit into memory.
func newContents() *changefeed.Contents { return changefeed.NewContents(changefeed.ContentsOptions{}) }

// follow makes the next call, until all faults are over.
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

// finish has the archiver catch up with a cluster that has settled.
func (a *archiver) finish() {
	w := a.w
	for deadline, done := w.now+healTime, false; !done; {
		answered := false
		if a.asked = w.leader(); a.asked == nil {
			w.runUntil(w.now+second, nil)
		}
		a.ask(1<<20, func(more bool) { answered, done = true, !more && a.round.contents.Whole() })
		if !w.runUntil(deadline, func() bool { return answered }) {
			w.failf("the archiver does not catch up")
		}
	}
}

// ask makes a call, mostly to the same member as before. Then it tells whether the call has reached no moment.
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
		// The member goes on applying while the call waits for its turn to read.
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

// collect finds the sources, as rpc does.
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
		return r.all.In(k).ReadBarrier(ctx)
	})
	return err
}

// read has the member answer a call, and takes the answer. It tells whether the call has reached no moment.
func (a *archiver) read(c *changesCall, maxBytes int) (more bool) {
	w := a.w
	w.setTime()
	a.checkKept(c)
	resp, err := changefeed.Read(c.sources, c.request, changefeed.ReadOptions{ClusterID: clusterID, MaxBytes: maxBytes, Now: time.Now().Add(keepTime - state.KeepTime)})
	if errors.Is(err, engine.ErrClosed) { // a snapshot has replaced the state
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

// mayWaitForArchiver tells whether a compaction has not begun yet in a run with an archiver.
func (g *groupHost) mayWaitForArchiver() bool {
	if g.r.w.archiver == nil {
		return false
	}
	waits := func(k *state.Keyspace) bool { return k.HasKeys() && k.KV().CompactRev() > k.KV().SweptTo() }
	m := g.machine()
	return waits(m.Keyspace) || slices.ContainsFunc(m.Keyspaces(), waits) || slices.ContainsFunc(m.Retired(), waits)
}

// stepLater gives apply its next turn after a pause. The wait of a compaction ends by the clock of the bubble.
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
