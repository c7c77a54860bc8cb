package sim

import (
	"context"
	"slices"
	"testing/synctest"
	"time"
)

// request is a call of host.Groups that waits for commands, reads and timers. It runs on a
// goroutine of its own, in the bubble of the run (see testing/synctest). The bubble tells when
// the goroutine waits, so that it never runs at the same time as the world; and the clock of
// the bubble is the world's while there are requests.
//
// A process runs one request after the other in each lane: two that go on at the same moment
// would do so in an order that the seed does not decide.
type request struct {
	r    *process
	lane lane
	name string
	do   func(context.Context) error
	then func(error)

	cancel context.CancelFunc
	// ended and err belong to the goroutine until it has ended.
	ended bool
	err   error
}

// lane says whose requests wait for each other. The lanes do different things, so that their
// order rarely matters.
type lane int

const (
	catalogLane lane = iota
	moveLane
	clientLane
	leaseLane
	callLane
	newcomerLane
	restoreLane
	importsLane
	changesLane
	lanes
)

// patience is how long whoever made a request waits. It does not end at the same moment as two
// waits of the host: which one comes first would not be for the seed to decide.
const patience = 2*requestTimeout + millisecond

// request has a process run do, and then the world run then with the outcome.
func (r *process) request(name string, do func(context.Context) error, then func(error)) {
	r.ask(catalogLane, name, do, then)
}

// ask is request for any lane.
func (r *process) ask(in lane, name string, do func(context.Context) error, then func(error)) {
	r.w.clients.pending++
	r.requests[in] = append(r.requests[in], &request{r: r, lane: in, name: name, do: do, then: then})
	if len(r.requests[in]) == 1 {
		r.requests[in][0].begin()
	}
}

func (q *request) begin() {
	w := q.r.w
	w.running = append(w.running, q)
	w.passTime()
	w.tracef("%d is asked to %s", q.r.m.id, q.name)
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(patience)*time.Microsecond)
	q.cancel = cancel
	go func() {
		q.err = q.do(ctx)
		q.ended = true
	}()
	synctest.Wait()
}

// passTime brings the clock of the bubble to the world's time, if anybody may look at it.
func (w *world) passTime() {
	if len(w.running) > 0 || w.moving {
		w.setTime()
	}
}

// setTime brings the clock of the bubble to the world's time.
func (w *world) setTime() {
	if ahead := time.Duration(w.now)*time.Microsecond - time.Since(w.began); ahead > 0 {
		time.Sleep(ahead)
		synctest.Wait()
	}
}

// letRequestsRun lets requests go on with what they were just given. It is called before
// anything else can happen.
func (w *world) letRequestsRun() {
	if len(w.running) > 0 || w.moving {
		synctest.Wait()
	}
}

// answerRequests ends the requests that have an outcome, and gives the others what they need.
func (w *world) answerRequests() {
	if len(w.running) == 0 && !w.moving {
		return
	}
	synctest.Wait()
	w.carryCalls()
	for _, q := range slices.Clone(w.running) {
		switch r := q.r; {
		case !slices.Contains(w.running, q): // its process has ended meanwhile
		case q.ended:
			q.end()
		case r.m.process == r && r.m.pausedUntil <= w.now:
			r.wakeOwners()
		}
	}
	if w.moving {
		w.wakeMovers()
	}
}

// wakeMovers gives moves what they need. They go on in the process of the first group's leader,
// also after the request for them has ended.
func (w *world) wakeMovers() {
	for _, m := range w.members {
		if m.process != nil && m.pausedUntil <= w.now {
			m.process.wakeOwners()
		}
	}
}

// stopMoves ends the moves of a process that has ended, and the requests that go on without their
// clients.
func (r *process) stopMoves() {
	if !r.w.moving && !r.w.p.keyspaces {
		return
	}
	for _, g := range r.groups {
		g.host.Fail(errKilled)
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

// abandonRequests ends the requests of a process that has ended. Nobody hears of their
// outcome, but for what they had before.
func (r *process) abandonRequests() {
	r.w.letRequestsRun()
	all := r.requests
	r.requests = [lanes][]*request{}
	for _, in := range all {
		r.abandon(in)
	}
}

func (r *process) abandon(all []*request) {
	if len(all) > 0 && !all[0].ended {
		all[0].cancel()
		synctest.Wait()
	}
	for _, q := range all {
		err := errKilled
		if q.ended {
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
