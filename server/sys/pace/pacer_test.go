package pace

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func always() bool { return true }

// work runs steps of the given length, each followed by a pause, and returns the total time.
func work(t *testing.T, p *Pacer, steps int, step time.Duration) time.Duration {
	begin := time.Now()
	for range steps {
		time.Sleep(step)
		if err := p.Pause(t.Context()); err != nil {
			t.Error(err)
		}
	}
	return time.Since(begin)
}

func TestPausesOnlyDuringContention(t *testing.T) {
	for name, c := range map[string]struct {
		steps                  int
		step, contention, want time.Duration
	}{
		"idle CPUs":                      {100, 2 * ms, 0, 200 * ms},
		"contended CPUs":                 {100, 2 * ms, time.Hour, time.Second},
		"short steps add up":             {1000, ms / 20, time.Hour, 250 * ms},
		"steps that wait for a client":   {3, time.Second, time.Hour, 3060 * ms},
		"contention ends during a pause": {100, 5 * ms, 7 * ms, 502 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				defer YieldCPUsWhen(2, func() bool { return time.Since(begin) < c.contention })()
				if got := work(t, New(), c.steps, c.step); got != c.want {
					t.Errorf("%d steps of %v took %v, want %v", c.steps, c.step, got, c.want)
				}
			})
		})
	}
}

// Under contention, many tasks together get the same time as a few, and take turns.
func TestTasksShareTheGuaranteedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cpus, tasks, steps, step = 2, 40, 10, 2 * ms
		defer YieldCPUsWhen(cpus, always)()
		var running sync.WaitGroup
		for range tasks {
			running.Go(func() {
				const all = tasks * steps * step * pauseToWorkRatio / cpus
				if got := work(t, New(), steps, step); got < all-all/steps || got > all+step {
					t.Errorf("a task took %v, want it to finish in the last round before %v", got, all)
				}
			})
		}
		running.Wait()
	})
}

func TestResourceHolderSkipsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer YieldCPUsWhen(0, always)() // with no CPUs, the queue never advances
		if got := work(t, NewForResourceHolder(), 100, 2*ms); got != time.Second {
			t.Errorf("200ms of work took %v, want 1s", got)
		}
	})
}

func TestProposalsYieldToRequests(t *testing.T) {
	// The counter grows by 0 or 1 for the task's own entry, depending on the Raft group that applies it.
	for growth, want := range []time.Duration{200 * ms, 200 * ms, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			activity := uint64(0)
			p := NewForProposals(func() uint64 { activity += uint64(growth); return activity })
			if got := work(t, p, 100, 2*ms); got != want {
				t.Errorf("with an activity of %d per step, the task took %v, want %v", growth, got, want)
			}
		})
	}
}

func TestPauseEndsWithItsContext(t *testing.T) {
	// With no CPUs, the task never leaves the queue.
	for cpus := range 2 {
		synctest.Test(t, func(t *testing.T) {
			defer YieldCPUsWhen(cpus, always)()
			p := New()
			ctx, cancel := context.WithTimeout(t.Context(), 14*ms+ms/2)
			defer cancel()
			time.Sleep(10 * ms)
			begin := time.Now()
			if err := p.Pause(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) > 5*ms {
				t.Errorf("got %v after %v, want an end within 5ms", err, time.Since(begin))
			}
			for _, p := range []*Pacer{p, nil} {
				if err := p.Pause(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v once the context has ended", err)
				}
			}
		})
	}
}
