package driver

import (
	"context"
	"errors"
	"testing"
)

// An online copy continues until little remains, and is aborted if it does not converge.
func TestCopyRounds(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		// next returns how much is written while a round copies the given bytes at the given duty cycle.
		next   func(bytes int, share float64) int
		rounds int
		err    error
	}{
		"nobody writes":                   {func(int, float64) int { return 0 }, 2, nil},
		"as fast as the copy with pauses": {func(n int, share float64) int { return int(float64(n) / 5 / share) }, 9, nil},
		"a little slower than the copy":   {func(n int, share float64) int { return int(float64(n) * 0.7 / share) }, 34, nil},
		"as fast as the copy without pauses": {func(n int, share float64) int {
			return int(float64(n) / share)
		}, 6, errKeyspaceTooBusyToMove},
		"faster": {func(n int, share float64) int {
			return int(float64(n) * 2 / share)
		}, 6, errKeyspaceTooBusyToMove},
	} {
		t.Run(name, func(t *testing.T) {
			var r copyConvergenceTracker
			var err error
			bytes, rounds := 1000*mib, 0
			for more := true; more; rounds++ {
				if rounds == 100 {
					t.Fatal("it does not end")
				}
				share := 1.0
				if r.isPaced() {
					share = 0.2
				}
				left := c.next(bytes, share)
				more, err = r.finishRound(bytes)
				bytes = left
			}
			if rounds != c.rounds || !errors.Is(err, c.err) {
				t.Errorf("it ends after %d rounds with %v, want %d and %v", rounds, err, c.rounds, c.err)
			}
		})
	}
}

// A member that is stopping does not wait for the command that would abort its move.
func TestStopDuringAMove(t *testing.T) {
	f := freeze(t)
	m := &keyspaceMove{catalog: f.cfg.Groups.Catalog(), source: f.one, target: f.Machine().ReplacementKeyspace(f.one.ID())}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := m.run(stopped); err == nil {
		t.Fatal("it has moved to a group that is not there")
	}
	if f.Machine().ReplacementKeyspace(f.one.ID()) == nil {
		t.Error("the move was given up by a command")
	}
	if err := m.run(t.Context()); err == nil || f.Machine().ReplacementKeyspace(f.one.ID()) != nil {
		t.Errorf("a failed move was not given up: %v", err)
	}
}
