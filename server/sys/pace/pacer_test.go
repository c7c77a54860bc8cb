package pace

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// work runs units of work of the given length, each followed by a pause, and returns the total time. During
// each unit, the given number of requests is served.
func work(t *testing.T, share float64, pieces int, piece time.Duration, others uint64) time.Duration {
	t.Helper()
	served, begin := uint64(0), time.Now()
	p := New(share, func() uint64 { return served })
	for range pieces {
		time.Sleep(piece)
		served += others
		if err := p.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return time.Since(begin)
}

func TestPauses(t *testing.T) {
	for name, c := range map[string]struct {
		share  float64
		pieces int
		piece  time.Duration
		others uint64
		want   time.Duration
	}{
		"others are served":       {0.2, 100, 2 * time.Millisecond, 3, time.Second},
		"half of the time":        {0.5, 100, 2 * time.Millisecond, 3, 400 * time.Millisecond},
		"nobody else":             {0.2, 100, 2 * time.Millisecond, 0, 200 * time.Millisecond},
		"all of the time":         {1, 100, 2 * time.Millisecond, 3, 200 * time.Millisecond},
		"small pieces add up":     {0.2, 1000, 50 * time.Microsecond, 1, 250 * time.Millisecond},
		"a piece that was waited": {0.2, 3, 30 * time.Second, 1, 90*time.Second + 3*maxPauseDuration},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := work(t, c.share, c.pieces, c.piece, c.others); got != c.want {
					t.Errorf("%d pieces of %v took %v, want %v", c.pieces, c.piece, got, c.want)
				}
			})
		})
	}
}

// Requests served during a pause count toward the next unit of work, which may be short.
func TestServedDuringThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		// One request every 9 ms, during 2 ms units of work.
		p := New(0.2, func() uint64 { return uint64(time.Since(begin) / (9 * time.Millisecond)) })
		var paused int
		for range 50 {
			time.Sleep(2 * time.Millisecond)
			ended := time.Now()
			if err := p.Pause(t.Context()); err != nil {
				t.Fatal(err)
			}
			if time.Since(ended) > 0 {
				paused++
			}
		}
		if paused < 45 {
			t.Errorf("paused after %d of 50 pieces", paused)
		}
	})
}

// A Pacer from NewWithCooldown keeps pausing for a while after a request. A Pacer from New does not,
// because a few requests would then slow it down as much as many.
func TestPausesAfterARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const piece = 5 * time.Millisecond
		served := uint64(0)
		count := func() uint64 { return served }
		plain, crowded := New(0.5, count), NewWithCooldown(0.5, count)
		served++
		var plainPauses, crowdedPauses time.Duration
		for range 100 {
			plainPauses += plain.PauseDurationForWork(piece)
			crowdedPauses += crowded.PauseDurationForWork(piece)
			time.Sleep(piece)
		}
		if plainPauses != piece || crowdedPauses != 50*time.Millisecond {
			t.Errorf("plain work pauses for %v, and crowded work for %v", plainPauses, crowdedPauses)
		}
	})
}

func TestPauseEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		served := uint64(0)
		p := New(0.01, func() uint64 { served++; return served })
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Millisecond)
		defer cancel()
		time.Sleep(10 * time.Millisecond)
		begin := time.Now()
		if err := p.Pause(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) != 5*time.Millisecond {
			t.Errorf("got %v after %v, want an end after 5ms", err, time.Since(begin))
		}
		for _, p := range []*Pacer{p, nil} {
			if err := p.Pause(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v once the context has ended", err)
			}
		}
	})
}
