package pace

import (
	"context"
	"time"
)

const (
	// minPause is the shortest pause. Shorter ones cost more than they help, so they
	// add up until they are this long.
	minPause = time.Millisecond
	// maxPause is the longest pause. A piece of work may have taken long only because it
	// waited for a disk or a slow client.
	maxPause = 20 * time.Millisecond
	// crowdedTime is longer than a request waits for a processor while long work occupies all of them.
	crowdedTime = 50 * time.Millisecond
)

var stepped = make(chan struct{}, 1)

// Step notes a piece of long work. Pacers call it, and so does long work that makes no pauses.
func Step() {
	select {
	case stepped <- struct{}{}:
	default:
	}
}

// Stepped has a value if Step was called since the last receive. It is for one receiver in the process.
func Stepped() <-chan struct{} { return stepped }

// Pacer makes pauses between pieces of work. A nil Pacer never pauses. Only one
// goroutine may use it.
type Pacer struct {
	// pauseRatio is the length of a pause, relative to the piece of work before it.
	pauseRatio float64
	served     func() uint64
	// lastServed is the result of served after the last piece of work. Requests during a
	// pause count for the next piece.
	lastServed uint64
	// lasting is how long pauses go on after a request, and pausesUntil is when that time ends.
	lasting     time.Duration
	pausesUntil time.Time
	// begun is when the current piece of work began.
	begun time.Time
	// owed is the sum of pauses that were too short to make.
	owed time.Duration
	// timer is nil until the first pause.
	timer *time.Timer
}

// New returns a Pacer whose first piece of work begins now. share is the part of the
// time that the work may take while requests are served; it is above 0 and at most 1.
// Time is measured by the clock, so the work gets less of a core when all cores are
// busy. served counts requests, without the work itself. It is called after each piece.
func New(share float64, served func() uint64) *Pacer {
	return &Pacer{pauseRatio: 1/share - 1, served: served, lastServed: served(), begun: time.Now()}
}

// NewCrowded is New for work that many clients can start at once. If such work occupies all processors,
// requests wait, but none is served. So this Pacer goes on with its pauses for a while after a request.
func NewCrowded(share float64, served func() uint64) *Pacer {
	p := New(share, served)
	p.lasting = crowdedTime
	return p
}

// Pause is called between two pieces of work. It pauses if requests were served since
// the last call. Pieces should take no more than a few milliseconds, so that requests
// do not wait for them. The error is the context's.
func (p *Pacer) Pause(ctx context.Context) error {
	if p == nil {
		return ctx.Err()
	}
	if pause := p.After(time.Since(p.begun)); pause > 0 {
		if err := p.wait(ctx, pause); err != nil {
			return err
		}
	}
	p.begun = time.Now()
	return ctx.Err()
}

// After returns how long to pause after a piece of work that took that long. It is for
// callers that do something else in the pause; others call Pause.
func (p *Pacer) After(took time.Duration) time.Duration {
	if p == nil {
		return 0
	}
	Step()
	if !p.othersAreServed() {
		p.owed = 0
		return 0
	}
	p.owed = min(p.owed+time.Duration(float64(took)*p.pauseRatio), maxPause)
	if p.owed < minPause {
		return 0
	}
	pause := p.owed
	p.owed = 0
	return pause
}

// othersAreServed tells whether a request was served since the last piece of work, or shortly before.
func (p *Pacer) othersAreServed() bool {
	served := p.served()
	if served == p.lastServed {
		return time.Now().Before(p.pausesUntil)
	}
	p.lastServed, p.pausesUntil = served, time.Now().Add(p.lasting)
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
