package etcdsnap

import (
	"io"
	"os"
	"testing"

	"go.etcd.io/bbolt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// A snapshot in which the leases of some keys are missing can be restored, as in etcd. Those keys lose their
// lease, and nothing else changes.
func TestKeysWhoseLeaseIsMissing(t *testing.T) {
	s := newFullStore(t)
	s.put("again", "with", 7)
	s.put("again", "without", 0)
	s.put("gone", "", 7)
	s.do(state.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("gone")})
	s.put("leased too", "value", 7)
	for more := true; more; { // an index checkpoint requires a finished compaction
		var err error
		if more, err = s.BackgroundStep(1000, nil); err != nil {
			t.Fatal(err)
		}
	}
	file := s.file()
	db, err := bbolt.Open(file, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(leaseBucketName).Delete(leaseKey(7)) }); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	f, into := open(t, file, HashSkipped), newEngine(t)
	checkpoint, err := os.Create(t.TempDir() + "/image")
	if err != nil {
		t.Fatal(err)
	}
	defer checkpoint.Close()
	rev, err := f.CopyToEngine(t.Context(), into, testPrefix, 0, func(write func(io.WriterAt) error) error {
		if err := checkpoint.Truncate(0); err != nil {
			return err
		}
		return write(checkpoint)
	})
	if err != nil {
		t.Fatal(err)
	}
	if f.MissingLeaseKeyCount() != 2 { // the keys "leased" and "leased too"
		t.Errorf("%d keys came without their lease", f.MissingLeaseKeyCount())
	}
	if err := state.BootstrapEngine(into, testGroup, rev, 1, []state.Member{{ID: 1, PeerURLs: []string{"http://a:2380"}}}); err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: into, Group: testGroup})
	if err != nil {
		t.Fatalf("no member starts on what was restored: %v", err)
	}
	if err := m.VerifyCheckpoint(io.NewSectionReader(checkpoint, 0, 1<<20)); err != nil {
		t.Errorf("the image of the index: %v", err)
	}
	for _, key := range []string{"leased", "leased too", "also", "again"} {
		got, err := m.KV().Range([]byte(key), nil, mvcc.RangeOptions{})
		if err != nil || len(got.KVs) != 1 {
			t.Fatalf("%s: %v, %v", key, got, err)
		}
		before, err := s.KV().Range([]byte(key), nil, mvcc.RangeOptions{})
		if err != nil {
			t.Fatal(err)
		}
		kv, old := got.KVs[0], before.KVs[0]
		if string(kv.Value) != string(old.Value) || kv.ModRevision != old.ModRevision ||
			kv.CreateRevision != old.CreateRevision || kv.Version != old.Version {
			t.Errorf("%s was %v, is %v", key, old, kv)
		}
		if wantLease := map[string]int64{"also": -7}[key]; kv.Lease != wantLease {
			t.Errorf("%s has lease %d, want %d", key, kv.Lease, wantLease)
		}
	}
	if _, there := m.Leases().Lookup(lease.ID(7)); there {
		t.Error("the lease came back")
	}
}
