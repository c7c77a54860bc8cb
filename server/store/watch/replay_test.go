package watch

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// A watcher becomes synced even if something is published during every step of its replay.
func TestReplayEndsWhileWritesContinue(t *testing.T) {
	for name, written := range map[string]string{"of its key": "a", "of other keys": "b"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				st := newStore()
				st.write(put("a", "1"))
				st.gate = make(chan struct{})
				h := NewHub(st, Options{})
				c := connect(t, h)
				defer close(st.gate)
				c.create(CreateRequest{Key: []byte("a"), StartRevision: 2})
				c.want("0@2 created")
				synctest.Wait()
				publish(h, st.write(put(written, "2")))
				st.gate <- struct{}{} // let one history read proceed
				c.want("0@2 a=1/2")
				if written == "a" {
					c.want("0@3 a=2/3")
				}
				synctest.Wait()
				if lagging, unsent := h.Stats().UnsyncedWatcherCount, h.totalUnsentBytes.Load(); lagging != 0 || unsent != 0 {
					t.Errorf("%d watchers lag, and %d bytes are held", lagging, unsent)
				}
			})
		})
	}
}

// Only Options.MaxHistoryReaders streams read history at a time, and hubs take turns. A stream that waits for
// its turn serves its synced watchers, and sends nothing to a watcher that was canceled meanwhile.
func TestReadersAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.write(put("old", "v"))
		other := st.clone()
		st.reads, st.gate = make(chan struct{}, 100), make(chan struct{})
		h := NewHub(st, Options{MaxHistoryReaders: 1})
		var clients []*client
		for _, hub := range []*Hub{h, h, h, h.NewHubWithSharedLimits(other)} {
			c := connect(t, hub)
			c.create(CreateRequest{Key: []byte("old"), StartRevision: 2})
			c.want("0@2 created")
			synctest.Wait()
			clients = append(clients, c)
		}
		if n := len(st.reads); n != 1 {
			t.Errorf("%d streams read, want 1", n)
		}
		waiting := clients[2]
		waiting.create(CreateRequest{Key: []byte("new")})
		waiting.want("1@2 created")
		publish(h, st.write(put("new", "1")))
		waiting.want("1@3 new=1/3")
		if err := waiting.s.CancelWatcher(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		waiting.want("0@3 canceled")

		st.gate <- struct{}{}
		clients[0].want("0@2 old=v/2")
		clients[3].want("0@2 old=v/2")
		close(st.gate)
		clients[1].want("0@2 old=v/2")
		synctest.Wait()
		publish(h, st.write(put("new", "2")))
		waiting.want("1@4 new=2/4")
	})
}

// While a stream's history read is stuck, the live event buffers of its watchers hold no more than a send
// queue would, and no event is lost.
func TestTailsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outboxEvents = 4
		st := newStore()
		st.write(put("a", "v"))
		st.gate = make(chan struct{})
		h := NewHub(st, Options{MaxOutboxEvents: outboxEvents})
		c := connect(t, h)
		c.create(CreateRequest{Key: []byte("a"), StartRevision: 2})
		c.want("0@2 created")
		synctest.Wait()
		var want strings.Builder
		for range outboxEvents + 1 {
			r := st.write(put("a", "v"))
			publish(h, r)
			fmt.Fprintf(&want, " a=v/%d", r.Rev)
		}
		if n := h.totalUnsentBytes.Load(); n != 0 {
			t.Errorf("a tail that is too long holds %d bytes", n)
		}
		close(st.gate)
		c.want("0@2 a=v/2", fmt.Sprint("0@", st.Rev(), want.String()))
	})
}

// Many watchers that wait for the rows of a large delete poll no more often in total than a few watchers do.
func TestWaitingForALargeDeleteHasAFixedCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, refusals, pauses = 5 * maxPendingDeleteRetriesPerInterval, 1 << 30, 30
		st := &deletingStore{store: newStore()}
		st.refusals.Store(refusals)
		h := NewHub(st, Options{})
		var delivered atomic.Int32
		for range streams {
			c := connect(t, h)
			c.create(CreateRequest{Key: []byte("a")})
			c.want("0@1 created")
			go func() { <-c.resp; delivered.Add(1) }()
		}
		deleted := st.write(del("a"))
		publish(h, state.RevisionEvents{Rev: deleted.Rev, LargeDeletes: []mvcc.LargeDelete{{FromKey: []byte("a"), KeyCount: 1}}})
		time.Sleep(pauses * state.PendingDeleteRetryInterval)
		if n, most := refusals-st.refusals.Swap(0), int32(streams+pauses*maxPendingDeleteRetriesPerInterval); n > most {
			t.Errorf("%d reads failed, want at most %d", n, most)
		}
		time.Sleep(pauses * state.PendingDeleteRetryInterval)
		if n := delivered.Load(); n != streams {
			t.Errorf("%d of %d watchers got the event", n, streams)
		}
	})
}
