package watch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Streams send a large revision one at a time. A stalled client delays the others only for a limited time,
// and a closed stream stops waiting for the slot.
func TestLargeRevisionsAreSentOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.large = st.write(put("k", "v")).Rev
		h := NewHub(st, Options{})
		var clients []*client
		for _, hub := range []*Hub{h, h, h.NewHubWithSharedLimits(st), h} {
			c := connect(t, hub)
			c.create(CreateRequest{Key: []byte("k"), StartRevision: 2, PrevKV: true})
			c.want("0@2 created")
			synctest.Wait()
			clients = append(clients, c)
		}
		begin := time.Now()
		clients[1].close() // this stream is waiting for the large-revision slot
		clients[0].want("0@2 k=v/2")
		clients[2].want("0@2 k=v/2")
		if took := time.Since(begin); took != 0 {
			t.Errorf("two clients that read took %v", took)
		}
		synctest.Wait() // the last stream holds the large-revision slot, and its client is stalled
		late := connect(t, h)
		late.create(CreateRequest{Key: []byte("k"), StartRevision: 2})
		late.want("0@2 created", "0@2 k=v/2")
		if took := time.Since(begin); took != largeRevisionLockTimeout {
			t.Errorf("a client waited %v for one that reads nothing, want %v", took, largeRevisionLockTimeout)
		}
		clients[3].want("0@2 k=v/2")
		synctest.Wait()
		if n := len(h.hubLargeRevisionSem) + len(h.sharedHubResources.largeRevisionSem); n != 0 {
			t.Errorf("%d turns are left", n)
		}
	})
}

// If many clients of one store are stalled, clients of another store wait for only one of them.
func TestLargeSlotRotatesAmongHubs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.large = st.write(put("k", "v")).Rev
		h := NewHub(st, Options{})
		var last *client
		for _, hub := range []*Hub{h, h, h, h, h.NewHubWithSharedLimits(st)} {
			last = connect(t, hub)
			last.create(CreateRequest{Key: []byte("k"), StartRevision: 2})
			last.want("0@2 created")
			synctest.Wait()
		}
		begin := time.Now()
		last.want("0@2 k=v/2")
		if took := time.Since(begin); took != largeRevisionLockTimeout {
			t.Errorf("a client of another store waited for %v, want %v", took, largeRevisionLockTimeout)
		}
	})
}

// The large-revision slot does not time out while the revision is being read, however long that takes.
func TestLargeSlotIsHeldWhileReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.large, st.largeTime = st.write(put("k", "v")).Rev, largeRevisionLockTimeout*3/2
		h := NewHub(st, Options{})
		begin := time.Now()
		var clients []*client
		for range 3 {
			c := connect(t, h)
			c.create(CreateRequest{Key: []byte("k"), StartRevision: 2})
			c.want("0@2 created")
			synctest.Wait()
			clients = append(clients, c)
		}
		for i, c := range clients {
			c.want("0@2 k=v/2")
			if took, want := time.Since(begin), time.Duration(i+1)*st.largeTime; took != want {
				t.Errorf("client %d had its revision after %v, want %v", i, took, want)
			}
		}
	})
}

// With many streams reading history, even smaller revisions are loaded by one stream at a time, which bounds
// the total memory.
func TestLargeThresholdShrinksWithManyStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.write(put("k", strings.Repeat("v", 400<<10)))
		h := NewHub(st, Options{MaxTotalReplayBytes: 1 << 20})
		var last *client
		for i := range 4 {
			last = connect(t, h)
			last.create(CreateRequest{Key: []byte("k"), StartRevision: 2})
			last.want("0@2 created")
			synctest.Wait() // the client reads no further responses
			if turns, want := len(h.sharedHubResources.largeRevisionSem), i/2; turns != want {
				t.Errorf("%d turns are taken with %d streams, want %d", turns, i+1, want)
			}
		}
		begin := time.Now()
		if r := <-last.resp; r.EventCount() != 1 || time.Since(begin) != largeRevisionLockTimeout {
			t.Errorf("the last stream had %d events after %v, want 1 after %v", r.EventCount(), time.Since(begin), largeRevisionLockTimeout)
		}
	})
}

// While a watcher waits for its turn to load a large revision, its stream serves all other watchers. The
// watcher then gets its events in order.
func TestOtherWatchersAreServedWhileWaitingForLargeSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.large = st.write(put("k", "v")).Rev
		st.write(put("old", "v"))
		h := NewHub(st, Options{ProgressNotifyInterval: largeRevisionLockTimeout / 4})
		k := CreateRequest{Key: []byte("k"), StartRevision: 2}
		stalled := connect(t, h)
		stalled.create(k)
		stalled.want("0@3 created")
		synctest.Wait() // this stream holds the large-revision slot, and its client is stalled
		begin := time.Now()

		c := connect(t, h)
		c.create(k)
		c.create(k)
		c.want("0@3 created", "1@3 created")
		synctest.Wait()
		c.create(CreateRequest{Key: []byte("old"), StartRevision: 3})
		c.want("2@3 created", "2@3 old=v/3")
		c.create(CreateRequest{Key: []byte("new"), ProgressNotify: true})
		c.want("3@3 created")
		publish(h, st.write(put("new", "1"), put("k", "1")))
		c.want("3@4 new=1/4")
		if err := c.s.CancelWatcher(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		c.want("1@4 canceled")
		if took := time.Since(begin); took != 0 {
			t.Errorf("the others waited %v", took)
		}
		c.want("3@4", "3@4") // these are progress notifications
		c.want("0@4 k=v/2 k=1/4")
		if took := time.Since(begin); took != largeRevisionLockTimeout {
			t.Errorf("the turn came after %v, want %v", took, largeRevisionLockTimeout)
		}
		publish(h, st.write(put("k", "2")))
		c.want("0@5 k=2/5")
	})
}

// A stream whose client is stalled when the stream gets the large-revision slot loses the slot, and requests
// it again once the client reads.
func TestStalledStreamLosesLargeSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore()
		st.large = st.write(put("k", "v")).Rev
		h := NewHub(st, Options{})
		var clients []*client
		for range 3 {
			c := connect(t, h)
			c.create(CreateRequest{Key: []byte("k"), StartRevision: 2})
			c.create(CreateRequest{Key: []byte("new")})
			c.want("0@2 created", "1@2 created")
			synctest.Wait()
			clients = append(clients, c)
		}
		publish(h, st.write(put("new", "1")))
		synctest.Wait() // the second client does not read this event
		begin := time.Now()
		clients[0].want("0@2 k=v/2", "1@3 new=1/3")
		clients[2].want("1@3 new=1/3", "0@3 k=v/2")
		if took := time.Since(begin); took != largeRevisionLockTimeout {
			t.Errorf("a client waited %v for one that reads nothing, want %v", took, largeRevisionLockTimeout)
		}
		clients[1].want("1@3 new=1/3", "0@3 k=v/2")
		if took := time.Since(begin); took != largeRevisionLockTimeout {
			t.Errorf("the lost turn came after %v, want %v", took, largeRevisionLockTimeout)
		}
		synctest.Wait()
		if n := len(h.hubLargeRevisionSem) + len(h.sharedHubResources.largeRevisionSem); n != 0 {
			t.Errorf("%d turns are left", n)
		}
	})
}

// A stream finds a large revision, and then blocks while it sends new events. Whether its client stalls or
// disconnects, other streams still get the large-revision slot.
func TestBlockedStreamDoesNotKeepLargeSlot(t *testing.T) {
	for name, disconnect := range map[string]bool{"stalled": false, "disconnected": true} {
		t.Run(name, func(t *testing.T) {
			for range 20 { // repeat, because Run's select picks the finished read or the next event at random
				synctest.Test(t, func(t *testing.T) {
					st := newStore()
					st.large, st.gate = st.write(put("k", "v")).Rev, make(chan struct{})
					h := NewHub(st, Options{})
					k := CreateRequest{Key: []byte("k"), StartRevision: 2}
					blocked := connect(t, h)
					blocked.create(k)
					blocked.create(CreateRequest{Key: []byte("new")})
					blocked.want("0@2 created", "1@2 created")
					for _, value := range []string{"1", "2"} {
						publish(h, st.write(put("new", value)))
						synctest.Wait()
					}
					close(st.gate)
					synctest.Wait()
					blocked.want("1@3 new=1/3")
					synctest.Wait()
					if disconnect {
						blocked.close()
					}
					other := connect(t, h.NewHubWithSharedLimits(st))
					other.create(k)
					other.want("0@4 created", "0@4 k=v/2")
				})
			}
		})
	}
}
