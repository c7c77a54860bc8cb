package bench

import "time"

// requestPacer implements --rate: it starts requests at fixed intervals, on whichever worker is idle.
type requestPacer struct {
	requestInterval time.Duration
	idleWorkerCh    chan idleWorker
}

// idleWorker is a worker that is waiting for the rate limiter (requestPacer), together with the function that
// sends its next request.
type idleWorker struct {
	worker          *worker
	sendNextRequest func()
}

func newRequestPacer(perSecond, workers int) *requestPacer {
	return &requestPacer{requestInterval: time.Second / time.Duration(perSecond), idleWorkerCh: make(chan idleWorker, workers)}
}

// runWhenRateLimitAllows calls next when the worker's next request is due, or immediately if there is no rate limit.
func (s *worker) runWhenRateLimitAllows(next func()) {
	if s.loop.pacer == nil {
		next()
		return
	}
	s.loop.pacer.idleWorkerCh <- idleWorker{s, next}
}

// waitAndPrepareRequest waits until the next request is due, and prepares it.
func (s *worker) waitAndPrepareRequest() bool {
	if s.loop.pacer != nil {
		due := make(chan struct{})
		s.runWhenRateLimitAllows(func() { close(due) })
		<-due
	}
	return s.prepareNextRequest()
}

// runPacer schedules requests until all workers have finished. If all workers are busy when a request is due,
// its latency is still measured from the scheduled time. This avoids coordinated omission, in which a slow
// server hides how long its clients wait.
func (l *workloadLoop) runPacer(done chan struct{}) {
	for due := time.Now(); ; due = due.Add(l.pacer.requestInterval) {
		late := len(l.pacer.idleWorkerCh) == 0 // If all workers are busy, the request may be sent later than scheduled.
		select {
		case t := <-l.pacer.idleWorkerCh:
			if due.Before(l.deadline) && !l.stopped.Load() {
				time.Sleep(time.Until(due))
			}
			t.worker.requestStartTime = time.Now()
			if late && due.Before(t.worker.requestStartTime) {
				t.worker.requestStartTime = due
			}
			t.sendNextRequest()
		case <-done:
			return
		}
	}
}
