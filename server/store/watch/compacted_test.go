package watch

import (
	"fmt"
	"testing"
)

func TestCompactedWatchersAreNotCountedAndTheirIDsAreBounded(t *testing.T) {
	st := newStore()
	st.write(put("a", "1"))
	st.write(put("a", "2"))
	st.setCompact(3)
	h := NewHub(st, Options{})
	c := connect(t, h)
	for id := 1; id <= maxCompactedIDs+1; id++ {
		c.create(CreateRequest{WatchID: int64(id), Key: []byte("a"), StartRevision: 2})
		c.want(fmt.Sprint(id, "@3 created"), fmt.Sprint(id, "@3 canceled compacted 3"))
	}
	if n := h.WatcherCount(); n != 0 {
		t.Errorf("%d watchers are counted after their cancellation", n)
	}
	c.create(CreateRequest{WatchID: 1, Key: []byte("a")}) // only the oldest ID was released
	c.want("1@3 created")
	c.create(CreateRequest{WatchID: 2, Key: []byte("a")})
	if got := c.next(); got == "2@3 created" {
		t.Error("the ID of a compacted watcher was reused before the client canceled it")
	}
	if err := c.s.CancelWatcher(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	c.want("2@3 canceled")
	if n := h.WatcherCount(); n != 1 {
		t.Errorf("%d watchers are counted, want 1", n)
	}
}
