package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimersOfDifferentIntervalsFireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := <-Next(time.Second)
		slow := Next(time.Second)
		time.Sleep(937 * time.Millisecond)
		fast := <-Next(100 * time.Millisecond)
		if at := <-slow; !at.Equal(fast) || at.Sub(start) != time.Second {
			t.Errorf("the timers fired after %v and %v, want a second", at.Sub(start), fast.Sub(start))
		}
	})
}
