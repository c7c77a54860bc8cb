package etcdsnap

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
)

func TestHashKVMatchesStore(t *testing.T) {
	s := newStore(t)
	compact := func() { s.do(state.KindCompact, &pb.CompactionRequest{Revision: s.KV().Rev()}) }
	put := func() {
		for i := range 5 {
			s.put(fmt.Sprint("k", i%3), fmt.Sprint(i), 0)
		}
	}
	deleteUpTo := func(end string) func() {
		return func() { s.do(state.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte(end)}) }
	}
	for i, step := range []func(){func() {}, put, compact, deleteUpTo("k1"), compact, put, compact, deleteUpTo("l"), compact, put} {
		step()
		hash, compactRev, rev, err := s.KV().HashKV(0)
		if err != nil {
			t.Fatal(err)
		}
		got, err := open(t, s.file(), HashRequired).HashKV()
		if err != nil || got.CRC32 != hash || got.Rev != rev || max(got.CompactRev, 0) != max(compactRev, 0) {
			t.Errorf("step %d: got %+v, %v; want hash %d at revision %d, compacted to %d", i, got, err, hash, rev, compactRev)
		}
	}
}
