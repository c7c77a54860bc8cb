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
	// compactionHoldTime replaces state.MaxCompactionDelay, which is longer than a run.
	compactionHoldTime = 2 * time.Second
	// heldCompactionPause is the delay between two steps of a compaction that may be waiting for the
	// archiver.
	heldCompactionPause = 20 * millisecond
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
	target *process
	// all accumulates every response, and builds the next request.
	all   *changefeed.Replayer
	chain *archiveChain
	// holds has the compaction holds that members have granted.
	holds map[*state.Keyspace]compactionHold
}

// archiveChain has the responses since the archiver last started a base snapshot. A restore reads only one
// chain.
type archiveChain struct {
	responses []*metastorepb.ChangesResponse
	contents  *changefeed.Replayer
	// last is the chain's latest recovery point.
	last recoveryPoint
}

// changesCall is a change feed request, together with what was known when it started.
type changesCall struct {
	r       *process
	request *metastorepb.ChangesRequest
	// began is the logical timestamp of the request, and timeout is how long the archiver waits.
	began, timeout int64
	// acked has the highest acknowledged revision of each keyspace, and usable the keyspaces that existed.
	acked  map[*keyspace]int64
	usable []*keyspace
	// sources is owned by the request's goroutine until that goroutine exits.
	sources []changefeed.KeyspaceSource
}

// startArchiver starts an archiver for a fraction of the seeds. Running one for every seed would make the
// simulator much slower.
func (w *world) startArchiver() {
	rng := rand.New(rand.NewPCG(w.seed, 997))
	oneIn, pause := 10, 200*millisecond
	if w.p.moves { // Some requests must fall within the short window in which a keyspace switches groups.
		oneIn, pause = 2, 50*millisecond
	}
	if rng.IntN(oneIn) != 1 && w.bug != bugStaleChanges && w.bug != bugSkippedRow {
		return
	}
	a := &archiver{
		w: w, rng: rng, pause: pause, all: newContents(), chain: &archiveChain{contents: newContents()},
		holds: map[*state.Keyspace]compactionHold{},
	}
	w.archiver = a
	w.after(jitter(rng, second), a.poll)
	w.after(jitter(rng, 3*second), a.compact)
}

// newContents returns contents that do not need to be closed, because all rows of a run fit in memory.
func newContents() *changefeed.Replayer { return changefeed.NewReplayer(changefeed.ReplayerOptions{}) }

// poll sends the next request and reschedules itself, until fault injection stops.
func (a *archiver) poll() {
	w := a.w
	if w.healing {
		return
	}
	if a.rng.IntN(25) == 0 {
		a.all.BeginBaseSnapshot()
		a.chain = &archiveChain{contents: newContents()}
	}
	a.send(1<<a.rng.IntN(12), func(more bool) {
		pause := jitter(a.rng, a.pause)
		if more {
			pause /= 10
		}
		w.after(pause, a.poll)
	})
}

// compact adds to the compactions of the nemesis, which are too rare to overtake the archiver.
func (a *archiver) compact() {
	w := a.w
	if w.healing {
		return
	}
	w.after(jitter(a.rng, 3*second), a.compact)
	if r := w.randomProcess(); r != nil {
		compact(w, r)
	}
}

// finish runs the archiver until it has caught up with the settled cluster.
func (a *archiver) finish() {
	w := a.w
	for deadline, done := w.now+recoveryTimeout, false; !done; {
		answered := false
		if a.target = w.leader(); a.target == nil {
			w.runUntil(w.now+second, nil)
		}
		a.send(1<<20, func(more bool) { answered, done = true, !more && a.chain.contents.HasReceivedAllKeys() })
		if !w.runUntil(deadline, func() bool { return answered }) {
			w.failf("the archiver does not catch up")
		}
	}
}

// send sends a request, usually to the same member as before. It calls then with more set if the request did
// not reach a recovery point.
func (a *archiver) send(maxBytes int, then func(more bool)) {
	w := a.w
	if a.target == nil || a.target.m.process != a.target || !w.healing && a.rng.IntN(3) == 0 {
		a.target = w.randomProcess()
	}
	if a.target == nil {
		w.after(second, func() { then(true) })
		return
	}
	c := a.newCall(a.target)
	c.r.requestInLane(changesLane, "collect the sources of changes", c.collect, func(err error) {
		// The member keeps applying entries while the request waits to read.
		w.after(1+jitter(a.rng, 5*millisecond), func() {
			if err != nil || c.r.m.process != c.r {
				a.target = nil
				then(true)
				return
			}
			then(a.read(c, maxBytes))
		})
	})
}

func (a *archiver) newCall(r *process) *changesCall {
	w := a.w
	c := &changesCall{r: r, request: a.all.NextRequest(archiverID), began: w.nextTimestamp(), acked: map[*keyspace]int64{}}
	c.timeout = second/2 + a.rng.Int64N(second)
	for _, k := range w.oracle.keyspaces {
		c.acked[k] = k.ackedRev
	}
	c.usable = slices.DeleteFunc(append([]*keyspace{w.oracle.defaultKeyspace}, w.oracle.current...),
		func(k *keyspace) bool { return !k.usable() })
	for i, p := range c.request.Positions {
		if w.bug == bugSkippedRow && p.Sub > 0 {
			c.request.Positions[i] = proto.CloneOf(p)
			c.request.Positions[i].Sub++
		}
	}
	return c
}

// collect collects the change feed sources, as package rpc does.
func (c *changesCall) collect(ctx context.Context) (err error) {
	r := c.r
	ctx, cancel := context.WithTimeout(ctx, duration(c.timeout))
	defer cancel()
	if err := r.first.driver.ReadBarrier(ctx); err != nil {
		return err
	}
	c.sources, err = changefeed.ListKeyspaceSources(ctx, r.first.machine().Keyspace, r.all,
		func(ctx context.Context, k *state.Keyspace) error {
			if r.w.bug == bugStaleChanges {
				return nil
			}
			return r.all.KeyspaceHandle(k).ReadBarrier(ctx)
		})
	return err
}

// read serves a request on the member and processes the response. It returns true if the response did not
// reach a recovery point.
func (a *archiver) read(c *changesCall, maxBytes int) (more bool) {
	w := a.w
	w.syncClock()
	a.checkHolds(c)
	resp, err := changefeed.ReadChanges(c.sources, c.request, changefeed.ReadOptions{
		ClusterID: clusterID, MaxResponseBytes: maxBytes, Now: time.Now().Add(compactionHoldTime - state.MaxCompactionDelay),
	})
	if errors.Is(err, engine.ErrClosed) { // A snapshot has replaced the state.
		return true
	}
	if err != nil {
		w.failf("member %d: read changes: %v", c.r.m.id, err)
	}
	w.tracef("%d answers the archiver with %d keyspaces, deleted %v, more %v", c.r.m.id, len(resp.Keyspaces), resp.Deleted, resp.More)
	a.checkResponse(c, resp)
	a.recordHolds(c, resp)
	a.chain.responses = append(a.chain.responses, resp)
	if err := errors.Join(changefeed.ValidateResponseRows(resp), a.all.ApplyResponse(resp),
		a.chain.contents.ApplyResponse(resp)); err != nil {
		w.failf("the archiver refuses the answer of member %d: %v", c.r.m.id, err)
	}
	if !resp.More {
		a.checkRecoveryPoint(c)
	}
	return resp.More
}

// mayWaitForArchiver reports whether the run has an archiver and the group has a compaction that is not
// finished.
func (g *groupDriver) mayWaitForArchiver() bool {
	if g.r.w.archiver == nil {
		return false
	}
	waits := func(k *state.Keyspace) bool {
		return k.HasKeyStore() && k.KV().CompactRev() > k.KV().OldestRetainedRev()
	}
	m := g.machine()
	return waits(m.Keyspace) || slices.ContainsFunc(m.Keyspaces(), waits) || slices.ContainsFunc(m.SoftDeletedKeyspaces(), waits)
}

// stepLater schedules the next apply step after a delay. Compaction holds expire by the synctest clock.
func (g *groupDriver) stepLater() {
	if g.stepScheduled {
		return
	}
	g.stepScheduled = true
	g.r.after(heldCompactionPause, func() {
		g.stepScheduled = false
		g.r.w.syncClock()
		g.wake(applyLoop)
	})
}
