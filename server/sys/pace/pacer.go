package pace

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// pauseToWorkRatio is the longest pause relative to the preceding work.
	pauseToWorkRatio = 4
	// checkInterval is how often a task checks for contention, both while it works and while it pauses.
	checkInterval = time.Millisecond
	// maxStepDuration is the most work that one pause makes up for. A longer step has mostly waited for a disk
	// or a slow client.
	maxStepDuration = 5 * time.Millisecond
)

var longTaskSignal = make(chan struct{}, 1)

// SignalLongTask announces that a long-running task is active, so that package processors raises GOMAXPROCS
// from 1 to the number of CPUs. A Pacer calls it automatically; long-running tasks without a Pacer must call
// it themselves.
func SignalLongTask() {
	select {
	case longTaskSignal <- struct{}{}:
	default:
	}
}

// LongTaskSignal returns a channel that is ready to receive if SignalLongTask was called since the last
// receive. Only one goroutine in the process may receive from it.
func LongTaskSignal() <-chan struct{} { return longTaskSignal }

// cpuQueue is where tasks wait while the CPUs are contended.
type cpuQueue struct {
	isContended func() bool
	// slots is a semaphore with one slot per CPU. A task's pause elapses only while it holds a slot, so more
	// tasks do not get more CPU time.
	slots chan struct{}
}

var processCPUQueue atomic.Pointer[cpuQueue]

// YieldCPUsWhen makes all Pacers of the process pause while isContended returns true, until stop is called.
// isContended must be cheap and safe for concurrent use.
func YieldCPUsWhen(cpus int, isContended func() bool) (stop func()) {
	processCPUQueue.Store(&cpuQueue{isContended: isContended, slots: make(chan struct{}, cpus)})
	return func() { processCPUQueue.Store(nil) }
}

// waitInTurn returns when the contention has ended, the task has held a slot for maxPause, or ctx is done.
func (q *cpuQueue) waitInTurn(ctx context.Context, maxPause time.Duration) {
	select {
	case q.slots <- struct{}{}:
		q.wait(ctx, maxPause)
		<-q.slots
	case <-ctx.Done():
	}
}

// wait returns when the contention has ended, maxPause has elapsed, or ctx is done.
func (q *cpuQueue) wait(ctx context.Context, maxPause time.Duration) {
	// Sleep before the first check. Otherwise all queued tasks would resume at once, before any of them had
	// caused contention again.
	for deadline := time.Now().Add(maxPause); ; {
		time.Sleep(checkInterval)
		if ctx.Err() != nil || !time.Now().Before(deadline) || !q.isContended() {
			return
		}
	}
}

// Pacer inserts pauses between the steps of one task. A nil Pacer never pauses. A Pacer is not safe for
// concurrent use.
type Pacer struct {
	// workStartedAt is when the task last checked for contention, or resumed.
	workStartedAt time.Time
	// activityCounter is nil unless the task writes to the Raft log. expectedActivity is the value that it
	// has if only the task has been active since workStartedAt.
	activityCounter  func() uint64
	expectedActivity uint64
	// skipsQueue is set by NewForResourceHolder.
	skipsQueue bool
}

// New returns a Pacer whose first step starts now.
func New() *Pacer { return &Pacer{workStartedAt: time.Now()} }

// NewForResourceHolder returns a Pacer for a task that holds a resource for which requests wait. The task does
// not queue behind other tasks, which would delay those requests too. The resource must limit the number of such
// tasks.
func NewForResourceHolder() *Pacer { return &Pacer{workStartedAt: time.Now(), skipsQueue: true} }

// NewForProposals returns a Pacer for a task that proposes one Raft entry in each step. Requests queue behind
// those entries however many CPUs are idle, so the task also pauses while activityCounter grows by more than
// one per step.
func NewForProposals(activityCounter func() uint64) *Pacer {
	return &Pacer{workStartedAt: time.Now(), activityCounter: activityCounter, expectedActivity: activityCounter()}
}

// Pause must be called between steps. A step should take at most a few milliseconds, so that it does not
// delay requests. Pause returns the context's error, if any.
func (p *Pacer) Pause(ctx context.Context) error {
	if p == nil {
		return ctx.Err()
	}
	SignalLongTask()
	p.expectedActivity++
	work := time.Since(p.workStartedAt)
	if work < checkInterval {
		return ctx.Err()
	}
	pause := pauseToWorkRatio * min(work, maxStepDuration)
	switch q := processCPUQueue.Load(); {
	case p.hasCompetingRequests():
		time.Sleep(pause)
	case q == nil || !q.isContended():
	case p.skipsQueue:
		q.wait(ctx, pause)
	default:
		q.waitInTurn(ctx, pause)
	}
	p.workStartedAt = time.Now()
	return ctx.Err()
}

// hasCompetingRequests reports whether the task writes to the Raft log and requests were served since the
// previous call.
func (p *Pacer) hasCompetingRequests() bool {
	if p.activityCounter == nil {
		return false
	}
	expected := p.expectedActivity
	p.expectedActivity = p.activityCounter()
	return p.expectedActivity > expected
}
