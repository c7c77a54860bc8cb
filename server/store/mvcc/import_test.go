package mvcc

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Revoking a lease does not detach a deleted key, so a tombstone with a lease would make the next start fail
// on the missing lease.
func TestImportedTombstoneHasNoLease(t *testing.T) {
	e := openEngine(t, t.TempDir())
	f, err := NewImporter(e, 1, &WriterMemory{})
	if err != nil {
		t.Fatal(err)
	}
	value, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte("k"), Lease: 7})
	if err != nil {
		t.Fatal(err)
	}
	key := appendRowKey(nil, 1, keyindex.Revision{Main: 2, Tombstone: true})[keyspacePrefixLen:]
	b := engine.NewBatch()
	err = f.AddRows(b, []Row{{Key: key, Value: value}}, func(key []byte, _, to int64) { t.Errorf("%q gets the lease %d", key, to) })
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
	attached := func(lease int64, key []byte) { t.Errorf("%q has the lease %d", key, lease) }
	f.ForEachLeasedKey(attached)
	openStore(t, e).ForEachLeasedKey(attached)
}
