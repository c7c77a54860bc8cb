package watch

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// Streams that nobody reads hold a bounded total of memory, lose no events, and release everything when they
// are read or closed.
func TestOutboxesShareABudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, revisions, valueBytes, budget = 20, 30, 400, 4000
		st := newStore()
		h := NewHub(st, Options{MaxTotalOutboxBytes: budget, MaxReplayStepBytes: 1 << 20, MaxTotalReplayBytes: 1})
		var clients []*client
		for i := range streams {
			c := connect(t, h)
			c.create(CreateRequest{Key: fmt.Appendf(nil, "k%d", i)})
			c.want("0@1 created")
			clients = append(clients, c)
		}
		value := strings.Repeat("v", valueBytes)
		for r := range revisions {
			for i := range streams {
				publish(h, st.write(put(fmt.Sprintf("k%d", i), value+fmt.Sprint(r))))
			}
			synctest.Wait()
			// In addition to the budget, each stream may hold the response that it is sending, and the events
			// that it accepted while its send queue was empty.
			if got := h.totalUnsentBytes.Load(); got > budget+streams*2*(valueBytes+2*eventOverheadBytes) {
				t.Fatalf("%d bytes wait after round %d", got, r)
			}
		}
		if h.Stats().UnsyncedWatcherCount != streams {
			t.Errorf("%d of %d streams lag", h.Stats().UnsyncedWatcherCount, streams)
		}
		for _, c := range clients[1:] {
			for r := 0; r < revisions; {
				resp := <-c.resp
				for _, ev := range resp.Events() {
					if got := string(ev.Kv.Value); got != value+fmt.Sprint(r) {
						t.Fatalf("round %d: got the event of %s", r, strings.TrimLeft(got, "v"))
					}
					r++
				}
			}
		}
		clients[0].close()
		synctest.Wait()
		if got, n := h.totalUnsentBytes.Load(), h.replayingStreamCount.Load(); got != 0 || n != 0 {
			t.Errorf("%d bytes and %d replays are left", got, n)
		}
	})
}

// Events that several streams share count only once, so they make no watcher unsynced.
func TestSharedEventsCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		h := NewHub(st, Options{MaxTotalOutboxBytes: 5000})
		for range 50 {
			c := connect(t, h)
			c.create(CreateRequest{Key: []byte("k")})
			c.want("0@1 created")
		}
		for range 5 {
			publish(h, st.write(put("k", strings.Repeat("v", 400))))
			synctest.Wait()
		}
		if st := h.Stats(); st.UnsyncedWatcherCount != 0 || h.totalUnsentBytes.Load() > 5000 {
			t.Errorf("%d streams lag, %d bytes wait", st.UnsyncedWatcherCount, h.totalUnsentBytes.Load())
		}
	})
}

// Stalled clients of one keyspace do not make the watchers of another keyspace unsynced.
func TestStalledHubDoesNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, valueBytes, streams = 1 << 20, 200 << 10, 10
		stuck, busy := newStore(), newStore()
		h := NewHub(stuck, Options{MaxTotalOutboxBytes: limit, MaxReplayStepBytes: 1 << 20, MaxTotalReplayBytes: 1})
		other := h.NewHubWithSharedLimits(busy)
		for i := range streams {
			c := connect(t, h)
			c.create(CreateRequest{Key: fmt.Appendf(nil, "k%d", i)})
			c.want("0@1 created")
		}
		c := connect(t, other)
		c.create(CreateRequest{Key: []byte("k")})
		c.want("0@1 created")
		for i := range streams { // a stream with no unsent events accepts one regardless of the budget
			publish(h, stuck.write(put(fmt.Sprintf("k%d", i), strings.Repeat("v", valueBytes))))
		}
		if h.totalUnsentBytes.Load() < limit {
			t.Fatalf("%d bytes wait, want more than %d", h.totalUnsentBytes.Load(), limit)
		}
		for range 2 {
			publish(other, busy.write(put("k", "v")))
			synctest.Wait()
		}
		if other.Stats().UnsyncedWatcherCount != 0 {
			t.Error("a client of another keyspace lags with it")
		}
	})
}
