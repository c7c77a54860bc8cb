package bench

import "time"

// turns let requests begin at even intervals, whichever slot makes them.
type turns struct {
	interval time.Duration
	waiting  chan turn
}

// turn is a slot without a request, and what makes its next one.
type turn struct {
	slot *slot
	next func()
}

func newTurns(perSecond, slots int) *turns {
	return &turns{interval: time.Second / time.Duration(perSecond), waiting: make(chan turn, slots)}
}

// inTurn calls next when the slot's next request is due, maybe at once.
func (s *slot) inTurn(next func()) {
	if s.loop.turns == nil {
		next()
		return
	}
	s.loop.turns.waiting <- turn{s, next}
}

// nextInTurn waits until the next request is due, and prepares it.
func (s *slot) nextInTurn() bool {
	if s.loop.turns != nil {
		due := make(chan struct{})
		s.inTurn(func() { close(due) })
		<-due
	}
	return s.next()
}

// giveTurns runs until all slots have ended. If all slots are busy when a request is due, its
// time still begins then. Otherwise a slow server could hide how long its clients wait.
func (l *loop) giveTurns(all chan struct{}) {
	for due := time.Now(); ; due = due.Add(l.turns.interval) {
		late := len(l.turns.waiting) == 0 // unless a slot becomes free in time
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
