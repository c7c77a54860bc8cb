package main

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestTheGoMemoryLimitFollowsTheContainer(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		name, variable string
		err            error
		want           int64
	}{
		{"a limit", "", nil, 850 << 20},
		{"no limit", "", memlimit.ErrNoLimit, math.MaxInt64},
		{"no cgroup", "", memlimit.ErrNoCgroup, math.MaxInt64},
		{"GOMEMLIMIT is set", "off", nil, math.MaxInt64},
	} {
		debug.SetMemoryLimit(math.MaxInt64)
		if t.Setenv("GOMEMLIMIT", c.variable); c.variable == "" {
			if err := os.Unsetenv("GOMEMLIMIT"); err != nil {
				t.Fatal(err)
			}
		}
		setGoMemoryLimit(func() (uint64, error) { return 1000 << 20, c.err }, slog.New(slog.DiscardHandler))
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("%s: the limit is %d, want %d", c.name, got, c.want)
		}
	}
}
