package bench

import "time"

// pacer implements --rate: it starts requests at fixed intervals, on whichever worker is idle.
type turns struct {
	interval time.Duration
	waiting  chan turn
}

// idleWorker is a worker that is waiting for the pacer, with the function that sends its next request.
type turn struct {
	slot *slot
	next func()
}

func newTurns(perSecond, slots int) *turns {
	return &turns{interval: time.Second / time.Duration(perSecond), waiting: make(chan turn, slots)}
}

// whenScheduled calls next when the worker's next request is due, or immediately if there is no rate limit.
func (s *slot) inTurn(next func()) {
	if s.loop.turns == nil {
		next()
		return
	}
	s.loop.turns.waiting <- turn{s, next}
}

// nextScheduled waits until the next request is due, and prepares it.
func (s *slot) nextInTurn() bool {
	if s.loop.turns != nil {
		due := make(chan struct{})
		s.inTurn(func() { close(due) })
		<-due
	}
	return s.next()
}

// runPacer schedules requests until all workers have finished. If all workers are busy when a request is due,
// its latency is still measured from the scheduled time. This avoids coordinated omission, in which a slow
// server hides how long its clients wait.
func (l *loop) giveTurns(all chan struct{}) {
	for due := time.Now(); ; due = due.Add(l.turns.interval) {
		late := len(l.turns.waiting) == 0 // unless a worker becomes idle before the request is due
		select {
		case t := <-l.turns.waiting:
			if due.Before(l.deadline) && !l.stopped.Load() {
				time.Sleep(time.Until(due))
			}
			t.slot.began = time.Now()
			if late && due.Before(t.slot.began) {
				t.slot.began = due
			}
			t.next()
		case <-all:
			return
		}
	}
}
