package pace

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTeam(t *testing.T) {
	const pieces = 100
	for name, c := range map[string]struct {
		processors, pacers int
		piece              time.Duration
		others             uint64
		want               time.Duration
	}{
		"one alone has its own share":       {2, 1, 2 * time.Millisecond, 1, 400 * time.Millisecond},
		"many get one of two processors":    {2, 16, 2 * time.Millisecond, 1, 3200 * time.Millisecond},
		"many get a single processor":       {1, 16, 2 * time.Millisecond, 1, 3200 * time.Millisecond},
		"many get four of eight processors": {8, 16, 2 * time.Millisecond, 1, 800 * time.Millisecond},
		"nobody else is served":             {2, 16, 2 * time.Millisecond, 0, 200 * time.Millisecond},
		"a slow disk counts only in part":   {2, 8, 100 * time.Millisecond, 1, 16 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(c.processors))
			synctest.Test(t, func(t *testing.T) {
				var (
					team    Team
					served  atomic.Uint64
					working sync.WaitGroup
				)
				begin := time.Now()
				for range c.pacers {
					working.Go(func() {
						p := team.New(0.5, served.Load)
						for range pieces {
							time.Sleep(c.piece)
							served.Add(c.others)
							if err := p.Pause(t.Context()); err != nil {
								t.Error(err)
							}
						}
					})
				}
				working.Wait()
				if took := time.Since(begin); (took - c.want).Abs() > c.want/50 {
					t.Errorf("all pieces took %v, want %v", took, c.want)
				}
			})
		})
	}
}

// A short read does not wait in line behind long ones.
func TestShortWorkPassesItsTeam(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var team Team
		served := uint64(0)
		busy := func() uint64 { served++; return served }
		for range 100 {
			team.New(0.5, busy).After(maxPause)
		}
		if pause := team.New(0.5, busy).After(100 * time.Microsecond); pause != 0 {
			t.Errorf("a pause of %v", pause)
		}
	})
}
