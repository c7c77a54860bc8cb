package sim

import (
	"context"
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"
)

// request is a call to driver.Groups that blocks on proposals, reads and timers. It runs on its own goroutine
// in the run's synctest bubble. The bubble detects when the goroutine is blocked, so that it never runs
// concurrently with the world. While there are requests, the bubble's clock follows the simulated time.
//
// A process runs the requests of each lane sequentially, because the order of two requests that resume at the
// same instant would not be deterministic.
type request struct {
	r    *process
	lane lane
	name string
	do   func(context.Context) error
	then func(error)

	cancel context.CancelFunc
	// The goroutine owns err until it sets ended. ended is atomic, because synctest.Wait does not order the
	// world's reads before the goroutine's later writes.
	ended atomic.Bool
	err   error
}

// lane identifies a queue of requests that run sequentially. Different lanes do unrelated work, so their
// relative order rarely matters.
type lane int

const (
	catalogLane lane = iota
	moveLane
	clientLane
	leaseLane
	callLane
	admissionLane
	restoreLane
	importsLane
	changesLane
	numLanes
)

// laneTimeout is the timeout of a request. The extra millisecond keeps it from expiring at the same instant
// as two consecutive driver timeouts, because their order would not be deterministic.
const laneTimeout = 2*requestTimeout + millisecond

// request queues do in the catalog lane. The world calls then with the result.
func (r *process) request(name string, do func(context.Context) error, then func(error)) {
	r.requestInLane(catalogLane, name, do, then)
}

// requestInLane is like request, for any lane.
func (r *process) requestInLane(in lane, name string, do func(context.Context) error, then func(error)) {
	r.w.clients.pending++
	r.requests[in] = append(r.requests[in], &request{r: r, lane: in, name: name, do: do, then: then})
	if len(r.requests[in]) == 1 {
		r.requests[in][0].begin()
	}
}

func (q *request) begin() {
	w := q.r.w
	w.running = append(w.running, q)
	w.syncClockIfNeeded()
	w.tracef("%d is asked to %s", q.r.m.id, q.name)
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(laneTimeout)*time.Microsecond)
	q.cancel = cancel
	go func() {
		q.err = q.do(ctx)
		q.ended.Store(true)
	}()
	synctest.Wait()
}

// syncClockIfNeeded calls syncClock if any goroutine may read the bubble's clock.
func (w *world) syncClockIfNeeded() {
	if len(w.running) > 0 || w.moving {
		w.syncClock()
	}
}

// syncClock advances the bubble's clock to the simulated time.
func (w *world) syncClock() {
	if ahead := time.Duration(w.now)*time.Microsecond - time.Since(w.began); ahead > 0 {
		w.clockSyncs.Add(1)
		time.Sleep(ahead)
		synctest.Wait()
	}
}

// letRequestsRun runs the request goroutines until they block again. It must be called before anything else
// happens.
func (w *world) letRequestsRun() {
	if len(w.running) > 0 || w.moving {
		synctest.Wait()
	}
}

// advanceRequests finishes the requests that have a result, and wakes the loops that the others are waiting
// for.
func (w *world) advanceRequests() {
	if len(w.running) == 0 && !w.moving {
		return
	}
	synctest.Wait()
	w.deliverCalls()
	for _, q := range slices.Clone(w.running) {
		switch r := q.r; {
		case !slices.Contains(w.running, q): // Its process has exited in the meantime.
		case q.ended.Load():
			q.end()
		case r.m.process == r && r.m.pausedUntil <= w.now:
			r.wakeLoops()
		}
	}
	if w.moving {
		w.wakeMovers()
	}
}

// wakeMovers wakes the loops that keyspace moves are waiting for. A move runs on the leader of the first
// group, and continues after its request has returned.
func (w *world) wakeMovers() {
	for _, m := range w.members {
		if m.process != nil && m.pausedUntil <= w.now {
			m.process.wakeLoops()
		}
	}
}

// stopMoves stops the background work of a process that has exited: moves, and requests that outlive their
// clients.
func (r *process) stopMoves() {
	if !r.w.moving && !r.w.p.keyspaces {
		return
	}
	for _, g := range r.groups {
		g.driver.Fail(errKilled)
	}
	synctest.Wait()
}

func (q *request) end() {
	w, r := q.r.w, q.r
	w.running = slices.DeleteFunc(w.running, func(o *request) bool { return o == q })
	q.cancel()
	w.tracef("%d: %s: %v", r.m.id, q.name, q.err)
	if r.requests[q.lane] = r.requests[q.lane][1:]; len(r.requests[q.lane]) > 0 {
		r.requests[q.lane][0].begin()
	}
	w.clients.pending--
	q.then(q.err)
}

// abandonRequests fails the requests of a process that has exited. Only requests that had already finished
// report their result.
func (r *process) abandonRequests() {
	r.w.letRequestsRun()
	all := r.requests
	r.requests = [numLanes][]*request{}
	for _, in := range all {
		r.abandon(in)
	}
}

func (r *process) abandon(all []*request) {
	if len(all) > 0 && !all[0].ended.Load() {
		all[0].cancel()
		synctest.Wait()
	}
	for _, q := range all {
		err := errKilled
		if q.ended.Load() {
			err = q.err
		}
		r.w.running = slices.DeleteFunc(r.w.running, func(o *request) bool { return o == q })
		r.w.tracef("%d: %s: %v", r.m.id, q.name, err)
		r.w.after(0, func() {
			r.w.clients.pending--
			q.then(err)
		})
	}
}
