package watch

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/sys/pace"
)

// One stream has a watcher that is far behind and a synced watcher. Each response takes a millisecond to
// send.
func TestReplayIsThrottledWhileCPUsAreContended(t *testing.T) {
	const share, behind, sending = 0.2, 3 * replayThrottleThresholdRevisions, time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		for range behind {
			st.write(put("old", "v"))
		}
		h := NewHub(st, Options{})
		s := h.NewStream()
		for id, r := range []CreateRequest{{Key: []byte("old"), StartRevision: 2}, {Key: []byte("new")}} {
			r.WatchID = int64(id + 1)
			if err := s.CreateWatcher(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		defer pace.YieldCPUsWhen(1, func() bool { return true })()
		ctx, cancel := context.WithCancel(t.Context())
		// far is the time until the unsynced watcher has nearly caught up, and near is the time after that.
		var far, near time.Duration
		var farSteps, nearSteps int
		var published, begin time.Time
		ended := make(chan error)
		begin = time.Now()
		go func() {
			ended <- s.Run(ctx, func(r Response) error {
				time.Sleep(sending)
				switch {
				case r.Created:
				case r.WatchID == 2:
					// The synced watcher may have to wait for one history response that is already being
					// sent.
					if wait := time.Since(published); wait > 2*sending {
						t.Errorf("the live watcher waited %v for its event", wait)
					}
				case behind-r.Revision > replayThrottleThresholdRevisions:
					farSteps++
					far = time.Since(begin)
				default:
					nearSteps++
					near = time.Since(begin) - far
				}
				if r.WatchID == 1 && !r.Created && r.Revision > behind {
					cancel()
				}
				return nil
			})
		}()
		time.Sleep(20 * sending)
		published = time.Now()
		publish(h, st.write(put("new", "v")))
		<-ended
		if want := time.Duration(float64(farSteps)*float64(sending)/share) - 10*sending; farSteps < 10 || far < want {
			t.Errorf("%d steps far behind took %v, want at least %v", farSteps, far, want)
		}
		if most := time.Duration(nearSteps+10) * sending; nearSteps < 5 || near > most {
			t.Errorf("%d steps from near took %v, want at most %v", nearSteps, near, most)
		}
	})
}

// Writers are faster than a throttled replay, but slower than an unthrottled one. The watcher catches up
// before they have written as many revisions as it was behind.
func TestReplayGainsOnWriters(t *testing.T) {
	const behind, sending, writesPerSending = 2 * replayThrottleThresholdRevisions, time.Millisecond, 200
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		for range behind {
			st.write(put("k", "v"))
		}
		h := NewHub(st, Options{})
		s := h.NewStream()
		if err := s.CreateWatcher(t.Context(), CreateRequest{Key: []byte("k"), StartRevision: 2}); err != nil {
			t.Fatal(err)
		}
		defer pace.YieldCPUsWhen(1, func() bool { return true })()
		var running sync.WaitGroup
		running.Go(func() {
			_ = s.Run(t.Context(), func(Response) error { time.Sleep(sending); return nil })
		})
		for h.Stats().UnsyncedWatcherCount > 0 && st.Rev() < 2*behind {
			for range writesPerSending {
				publish(h, st.write(put("k", "v")))
			}
			time.Sleep(sending)
		}
		if h.Stats().UnsyncedWatcherCount > 0 {
			t.Errorf("the watcher still lags at revision %d", st.Rev())
		}
		s.Close()
		running.Wait()
	})
}
