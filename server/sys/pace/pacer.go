package pace

import (
	"context"
	"time"
)

const (
	// minPause is the shortest pause. Shorter pauses cost more than they help, so they accumulate until they
	// reach this length.
	minPause = time.Millisecond
	// maxPause is the longest pause. A unit of work may have been slow only because it waited for a disk or a
	// slow client.
	maxPause = 20 * time.Millisecond
	// pacingHoldDuration is how long a Pacer from NewWithHoldPeriod keeps pausing after the last request. It
	// is longer than a request waits for a CPU while background work occupies all of them.
	lingerTime = 50 * time.Millisecond
)

var longTaskSignal = make(chan struct{}, 1)

// SignalLongTask signals that a long-running task is active. Pacers call it, and so do long-running tasks
// that never pause.
func SignalLongTask() {
	select {
	case longTaskSignal <- struct{}{}:
	default:
	}
}

// LongTaskSignal returns a channel that has a value if SignalLongTask was called since the last receive. The
// process may have only one receiver.
func LongTaskSignal() <-chan struct{} { return longTaskSignal }

// Pacer inserts pauses between units of work. A nil Pacer never pauses. A Pacer is not safe for concurrent
// use.
type Pacer struct {
	// pauseRatio is the length of a pause relative to the preceding unit of work.
	pauseRatio float64
	served     func() uint64
	// lastServed is the result of servedRequestCount after the last unit of work. Requests served during a
	// pause count toward the next unit.
	lastServed uint64
	// holdAfterRequest is how long pausing continues after a request, and keepPacingUntil is the end of that
	// period.
	linger     time.Duration
	pauseUntil time.Time
	// workStart is when the current unit of work started.
	workStart time.Time
	// pendingPause is the sum of the pauses that were too short to take.
	pendingPause time.Duration
	// timer is nil until the first pause.
	timer *time.Timer
}

// New returns a Pacer whose first unit of work starts now. share, in (0, 1], is the fraction of time that the
// work may use while requests are being served. It is wall-clock time, so the work gets less CPU when all
// CPUs are busy. served returns the number of requests served so far, excluding the paced work, and is called
// after each unit.
func New(share float64, served func() uint64) *Pacer {
	return &Pacer{pauseRatio: 1/share - 1, served: served, lastServed: served(), workStart: time.Now()}
}

// NewLingering is like New, for work that many clients can start at once. If such work occupies all CPUs,
// requests are waiting but none completes. So this Pacer keeps pausing for a while after the last request.
func NewLingering(share float64, served func() uint64) *Pacer {
	p := New(share, served)
	p.linger = lingerTime
	return p
}

// Pause must be called between units of work. It pauses if requests were served since the previous call. A
// unit should take at most a few milliseconds, so that it does not delay requests. Pause returns the
// context's error, if any.
func (p *Pacer) Pause(ctx context.Context) error {
	if p == nil {
		return ctx.Err()
	}
	if pause := p.After(time.Since(p.workStart)); pause > 0 {
		if err := p.wait(ctx, pause); err != nil {
			return err
		}
	}
	p.workStart = time.Now()
	return ctx.Err()
}

// After returns how long to pause after a unit of work that took the given time. It is for callers that do
// other work during the pause; all others should call Pause.
func (p *Pacer) After(elapsed time.Duration) time.Duration {
	if p == nil {
		return 0
	}
	SignalLongTask()
	if !p.requestsActive() {
		p.pendingPause = 0
		return 0
	}
	p.pendingPause = min(p.pendingPause+time.Duration(float64(elapsed)*p.pauseRatio), maxPause)
	if p.pendingPause < minPause {
		return 0
	}
	pause := p.pendingPause
	p.pendingPause = 0
	return pause
}

// requestsActive reports whether a request was served since the last unit of work, or shortly before it.
func (p *Pacer) requestsActive() bool {
	served := p.served()
	if served == p.lastServed {
		return time.Now().Before(p.pauseUntil)
	}
	p.lastServed, p.pauseUntil = served, time.Now().Add(p.linger)
	return true
}

func (p *Pacer) wait(ctx context.Context, pause time.Duration) error {
	if p.timer == nil {
		p.timer = time.NewTimer(pause)
	} else {
		p.timer.Reset(pause)
	}
	select {
	case <-p.timer.C:
		return nil
	case <-ctx.Done():
		p.timer.Stop()
		return ctx.Err()
	}
}
