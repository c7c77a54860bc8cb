package watch

import (
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// deletingStore is a store whose history fails with ErrDeletePending for the first few reads.
type deletingStore struct {
	*store
	refusals atomic.Int32
}

func (u *deletingStore) History(
	from, to int64, maxBytes, largeBytes int, wanted mvcc.HistoryFilter, fn func(int64, []*mvccpb.Event) error,
) (int64, error) {
	if u.refusals.Add(-1) >= 0 {
		return from, mvcc.ErrDeletePending
	}
	return u.store.History(from, to, maxBytes, largeBytes, wanted, fn)
}

// The watchers of a large delete get its events from the history. Other watchers stay synced.
func TestLargeDeleteIsReplayed(t *testing.T) {
	const all = "0@4 b=1/2 c=1/2 -b/3 -c/3 b=2/4"
	for name, c := range map[string]struct {
		r    CreateRequest
		want string
	}{
		"one of its keys":  {CreateRequest{Key: []byte("c")}, "0@4 c=1/2 -c/3"},
		"a range in it":    {CreateRequest{Key: []byte("b"), RangeEnd: []byte("c")}, "0@4 b=1/2 -b/3 b=2/4"},
		"a range around":   {CreateRequest{Key: []byte("a1"), RangeEnd: []byte("cc")}, all},
		"all keys":         {CreateRequest{RangeEnd: []byte{0}}, "0@4 b=1/2 c=1/2 -b/3 -c/3 d=1/3 b=2/4"},
		"no deletes":       {CreateRequest{Key: []byte("c"), NoDelete: true}, "0@2 c=1/2"},
		"the key after it": {CreateRequest{Key: []byte("d")}, "0@3 d=1/3"},
		"a range after it": {CreateRequest{Key: []byte("d"), RangeEnd: []byte{0}}, "0@3 d=1/3"},
	} {
		t.Run(name, func(t *testing.T) {
			st := &deletingStore{store: newStore()}
			st.refusals.Store(3)
			h := NewHub(st, Options{})
			client := connect(t, h)
			client.create(c.r)
			client.want("0@1 created")

			before, large := st.write(put("b", "1"), put("c", "1")), st.write(del("b"), del("c"), put("d", "1"))
			large = state.RevisionEvents{
				Rev: large.Rev, Events: large.Events[2:],
				LargeDeletes: []mvcc.LargeDelete{{FromKey: []byte("b"), ToKey: []byte("d"), KeyCount: 2}},
			}
			publish(h, before, large, st.write(put("b", "2")))
			client.want(c.want)
			if replayed := st.refusals.Load() < 3; replayed == (string(c.r.Key) == "d" || c.r.NoDelete) {
				t.Errorf("the watcher has replayed: %v", replayed)
			}
			if n := h.Stats().DeleteEventCount; n != 2 {
				t.Errorf("%d deletes are counted, want 2", n)
			}
		})
	}
}
