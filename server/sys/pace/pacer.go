package pace

import (
	"context"
	"time"
)

const (
	// minPauseDuration is the shortest pause. Shorter pauses cost more than they help, so they accumulate until they
	// reach this length.
	minPauseDuration = time.Millisecond
	// maxPauseDuration is the longest pause. Pauses are proportional to the duration of the preceding work,
	// which would make them needlessly long after work that mostly waited for a disk or a slow client.
	maxPauseDuration = 20 * time.Millisecond
	// pacingCooldown is how long a Pacer from NewWithCooldown keeps pausing after the last request was
	// served. It must exceed the time that a request waits for a CPU while background work occupies all of
	// them.
	pacingCooldown = 50 * time.Millisecond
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

// Pacer inserts pauses between units of work. A nil Pacer never pauses. A Pacer is not safe for concurrent
// use.
type Pacer struct {
	// pauseToWorkRatio is the length of a pause relative to the preceding unit of work.
	pauseToWorkRatio   float64
	servedRequestCount func() uint64
	// lastServedRequestCount is the value of servedRequestCount after the previous unit of work. A change
	// since then means that client requests are being served.
	lastServedRequestCount uint64
	// cooldownAfterRequest is how long the Pacer keeps pausing after the last request was served.
	cooldownAfterRequest time.Duration
	// keepPacingUntil is the time until which the Pacer pauses even if no further request is served.
	keepPacingUntil time.Time
	// workStartedAt is when the current unit of work started.
	workStartedAt time.Time
	// accumulatedPause is the sum of the pauses that were postponed because they were shorter than
	// minPauseDuration.
	accumulatedPause time.Duration
	// pauseTimer is nil until the first pause.
	pauseTimer *time.Timer
}

// New returns a Pacer whose first unit of work starts now. share, in (0, 1], is the fraction of time that the
// work may use while requests are being served. It is wall-clock time, so the work gets less CPU when all
// CPUs are busy. served returns the number of requests served so far, excluding the paced work, and is called
// after each unit.
func New(share float64, served func() uint64) *Pacer {
	return &Pacer{pauseToWorkRatio: 1/share - 1, servedRequestCount: served, lastServedRequestCount: served(), workStartedAt: time.Now()}
}

// NewWithCooldown is like New, but the Pacer keeps pausing for a short time after the last request was
// served. Use it for work that many clients can start at once. Such work can occupy all CPUs so that no
// request completes, and without the cooldown the member would wrongly appear idle.
func NewWithCooldown(share float64, served func() uint64) *Pacer {
	p := New(share, served)
	p.cooldownAfterRequest = pacingCooldown
	return p
}

// Pause must be called between units of work. It pauses if requests were served since the previous call. A
// unit should take at most a few milliseconds, so that it does not delay requests. Pause returns the
// context's error, if any.
func (p *Pacer) Pause(ctx context.Context) error {
	if p == nil {
		return ctx.Err()
	}
	if pause := p.PauseDurationForWork(time.Since(p.workStartedAt)); pause > 0 {
		if err := p.sleepFor(ctx, pause); err != nil {
			return err
		}
	}
	p.workStartedAt = time.Now()
	return ctx.Err()
}

// PauseDurationForWork returns how long to pause after a unit of work that took the given time. It is for callers that do
// other work during the pause; all others should call Pause.
func (p *Pacer) PauseDurationForWork(elapsed time.Duration) time.Duration {
	if p == nil {
		return 0
	}
	SignalLongTask()
	if !p.hasRecentRequests() {
		p.accumulatedPause = 0
		return 0
	}
	p.accumulatedPause = min(p.accumulatedPause+time.Duration(float64(elapsed)*p.pauseToWorkRatio), maxPauseDuration)
	if p.accumulatedPause < minPauseDuration {
		return 0
	}
	pause := p.accumulatedPause
	p.accumulatedPause = 0
	return pause
}

// hasRecentRequests reports whether a request was served since the last unit of work, or shortly before it.
func (p *Pacer) hasRecentRequests() bool {
	served := p.servedRequestCount()
	if served == p.lastServedRequestCount {
		return time.Now().Before(p.keepPacingUntil)
	}
	p.lastServedRequestCount, p.keepPacingUntil = served, time.Now().Add(p.cooldownAfterRequest)
	return true
}

func (p *Pacer) sleepFor(ctx context.Context, pause time.Duration) error {
	if p.pauseTimer == nil {
		p.pauseTimer = time.NewTimer(pause)
	} else {
		p.pauseTimer.Reset(pause)
	}
	select {
	case <-p.pauseTimer.C:
		return nil
	case <-ctx.Done():
		p.pauseTimer.Stop()
		return ctx.Err()
	}
}
