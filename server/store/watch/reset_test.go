package watch

import (
	"errors"
	"testing"
)

func TestReset(t *testing.T) {
	st := newStore()
	h := NewHub(st, Options{})
	c := connect(t, h)
	c.create(CreateRequest{Key: []byte("a"), PrevKV: true})
	c.create(CreateRequest{Key: []byte("f"), StartRevision: 8})
	c.want("0@1 created", "1@1 created")
	publish(h, st.write(put("a", "1")))
	c.want("0@2 a=1/2")

	restored := st.clone() // the leader has advanced, and this member gets its snapshot
	r3, r4 := restored.write(put("a", "2")), restored.write(del("a"))
	h.Reset(restored)
	c.want("0@4 a=2/3(was 1) -a/4(was 2)")
	publish(h, r3, r4, restored.write(put("a", "3"))) // events that the snapshot contains are not sent again
	c.want("0@5 a=3/5")

	gone := restored.clone()
	for range 4 {
		gone.write(put("f", "x"))
	}
	gone.setCompact(8)
	h.Reset(gone)
	got := map[string]bool{c.next(): true, c.next(): true}
	if !got["0@9 canceled compacted 8"] || !got["1@9 f=x/8 f=x/9"] {
		t.Errorf("after compaction: %v", got)
	}
}

// replaying returns a hub whose stream is blocked reading history. That read fails once the store's gate is
// closed.
func replaying(t *testing.T) (*store, *Hub, *client) {
	st := newStore()
	st.write(put("a", "1"))
	st.reads, st.gate = make(chan struct{}), make(chan struct{})
	st.fail = errors.New("closed")
	h := NewHub(st, Options{})
	c := connect(t, h)
	c.create(CreateRequest{Key: []byte("a"), StartRevision: 2})
	c.want("0@2 created")
	<-st.reads
	return st, h, c
}

func TestResetDuringReplay(t *testing.T) {
	st, h, c := replaying(t)
	h.Reset(st.clone())
	close(st.gate) // the read from the old source now fails, and the error is ignored
	c.want("0@2 a=1/2")
}

// While replay is suspended, the hub's source may be closed.
func TestSuspendReplay(t *testing.T) {
	st, h, c := replaying(t)
	h.SuspendReplay()
	close(st.gate) // the replay in progress fails
	c.create(CreateRequest{Key: []byte("b"), StartRevision: 2})
	c.want("1@2 created")
	if !h.IsReplaySuspended() {
		t.Error("the hub is not held")
	}
	h.Reset(st.clone())
	c.want("0@2 a=1/2")
}

// When a keyspace has moved to another Raft group, its old rows are removed, possibly while watchers are
// reading them.
func TestSuspendReplayWhileSourceLosesRows(t *testing.T) {
	st, h, c := replaying(t)
	whole := st.clone()
	h.SuspendReplay()
	st.mu.Lock()
	st.fail, st.revs[0].Events = nil, nil
	st.mu.Unlock()
	close(st.gate)
	h.Reset(whole)
	c.want("0@2 a=1/2")
}
