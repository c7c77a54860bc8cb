package etcdsnap

import (
	"errors"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
)

func digestOf(t *testing.T, path string, bump uint64) uint64 {
	t.Helper()
	f := open(t, path, HashIfPresent)
	if _, err := f.CopyToEngine(t.Context(), newEngine(t), testPrefix, bump, nil); err != nil {
		t.Fatal(err)
	}
	return f.CopiedContentDigest()
}

func TestDigestCoversAllRestoredContent(t *testing.T) {
	seen := map[uint64]string{digestOf(t, newFullStore(t).file(), 5): "bump"}
	for name, change := range map[string]func(*store){
		"nothing":     func(*store) {},
		"key":         func(s *store) { s.put("new", "1", 0) },
		"other value": func(s *store) { s.put("new", "2", 0) },
		"lease":       func(s *store) { s.do(state.KindLeaseGrant, &pb.LeaseGrantRequest{ID: 8, TTL: 60}) },
		"other TTL":   func(s *store) { s.do(state.KindLeaseGrant, &pb.LeaseGrantRequest{ID: 8, TTL: 61}) },
		"role":        func(s *store) { s.do(state.KindRoleAdd, &pb.AuthRoleAddRequest{Name: "a"}) },
		"other role":  func(s *store) { s.do(state.KindRoleAdd, &pb.AuthRoleAddRequest{Name: "b"}) },
		"compaction":  func(s *store) { s.do(state.KindCompact, &pb.CompactionRequest{Revision: 41}) },
	} {
		s := newFullStore(t)
		change(s)
		d := digestOf(t, s.file(), 0)
		if other, ok := seen[d]; ok {
			t.Errorf("%q and %q have the same digest", name, other)
		}
		seen[d] = name
	}
}

func TestDigestIgnoresLayoutAndRaftState(t *testing.T) {
	s := newFullStore(t)
	want := digestOf(t, s.file(), 0)
	s.raise() // raising an alarm also advances the applied index
	path := writeFile(t, nil)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 16 << 10, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bbolt.Compact(db, open(t, s.file(), HashRequired).db, 0), db.Close()); err != nil {
		t.Fatal(err)
	}
	if got := digestOf(t, path, 0); got != want {
		t.Errorf("got digest %x, want %x", got, want)
	}
}
