// Package tick schedules periodic work so that it shares wake-ups.
//
// Waking a sleeping process costs more CPU time than most periodic checks do. Tickers that were started at different
// times wake it separately, whereas all timers of this package are aligned to the start of the process. That also lets
// the heartbeats of several Raft groups share network writes.
package tick

import "time"

var origin = time.Now()

// Until returns the time until the next multiple of interval, which is positive and at most interval.
func Until(interval time.Duration) time.Duration {
	phase := time.Since(origin) % interval
	if phase < 0 { // the clock of a synctest bubble is in the past
		phase += interval
	}
	return interval - phase
}

// Next returns a channel that receives once, at the next multiple of interval.
func Next(interval time.Duration) <-chan time.Time { return time.After(Until(interval)) }
