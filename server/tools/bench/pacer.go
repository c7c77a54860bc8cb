package bench

import "time"

// pacer implements --rate: it starts requests at fixed intervals, on whichever worker is idle.
type pacer struct {
	interval time.Duration
	idle     chan idleWorker
}

// idleWorker is a worker that is waiting for the pacer, with the function that sends its next request.
type idleWorker struct {
	worker *worker
	next   func()
}

func newPacer(perSecond, workers int) *pacer {
	return &pacer{interval: time.Second / time.Duration(perSecond), idle: make(chan idleWorker, workers)}
}

// whenScheduled calls next when the worker's next request is due, or immediately if there is no rate limit.
func (s *worker) whenScheduled(next func()) {
	if s.loop.pacer == nil {
		next()
		return
	}
	s.loop.pacer.idle <- idleWorker{s, next}
}

// nextScheduled waits until the next request is due, and prepares it.
func (s *worker) nextScheduled() bool {
	if s.loop.pacer != nil {
		due := make(chan struct{})
		s.whenScheduled(func() { close(due) })
		<-due
	}
	return s.next()
}

// runPacer schedules requests until all workers have finished. If all workers are busy when a request is due,
// its latency is still measured from the scheduled time. This avoids coordinated omission, in which a slow
// server hides how long its clients wait.
func (l *loop) runPacer(done chan struct{}) {
	for due := time.Now(); ; due = due.Add(l.pacer.interval) {
		late := len(l.pacer.idle) == 0 // unless a worker becomes idle before the request is due
		select {
		case t := <-l.pacer.idle:
			if due.Before(l.deadline) && !l.stopped.Load() {
				time.Sleep(time.Until(due))
			}
			t.worker.startTime = time.Now()
			if late && due.Before(t.worker.startTime) {
				t.worker.startTime = due
			}
			t.next()
		case <-done:
			return
		}
	}
}
