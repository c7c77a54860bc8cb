package state

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// countingEngine counts the rows that are scanned.
type countingEngine struct {
	engine.Engine
	scanned int
}

func (e *countingEngine) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return e.Engine.Scan(s, from, to, func(key, value []byte) (bool, error) {
		e.scanned++
		return fn(key, value)
	})
}

type countingOpener struct{ engine.Opener }

func (o countingOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	return &countingEngine{Engine: e}, err
}

// leasedRows returns a chunk with n revisions, starting at first. Each key is written three times: with one
// lease, with another, and then alternately with none, with the first lease, or as a delete.
func leasedRows(t testing.TB, first, n, leases int) (f ImportChunk) {
	t.Helper()
	for i := first; i < first+n; i++ {
		rev, key := int64(i+2), i/3
		kv := &mvccpb.KeyValue{
			Key: fmt.Append(nil, key), CreateRevision: int64(key*3 + 2), ModRevision: rev, Version: int64(i%3 + 1),
			Lease: int64((key+i%3)%leases + 1),
		}
		name := binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_'), 0)
		if i%3 == 2 {
			switch key % 3 {
			case 0:
				kv.Lease = 0
			case 1:
				kv = &mvccpb.KeyValue{Key: kv.Key}
				name = append(name, 't')
			}
		}
		row, err := proto.Marshal(kv)
		if err != nil {
			t.Fatal(err)
		}
		f.RevisionRows = append(f.RevisionRows, mvcc.Row{Key: name, Value: row})
	}
	return f
}

// Finishing an import does not scan all leases. Their keys are the same as after a restart, even one in the
// middle of the import.
func TestLargeImportOpensAtOnce(t *testing.T) {
	const rows, leases = 3000, 1000
	for name, opener := range testEngines() {
		for _, leasesFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/leases first %v", name, leasesFirst), func(t *testing.T) {
				dir := t.TempDir()
				m := openMachine(t, countingOpener{opener}, dir)
				m.bootstrap()
				restart := func() {
					t.Helper()
					if _, err := m.Flush(); err != nil {
						t.Fatal(err)
					}
					if err := m.Close(); err != nil {
						t.Fatal(err)
					}
					m = openMachine(t, countingOpener{opener}, dir)
				}
				m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
				id := m.KeyspaceByName("one").ID()
				b := engine.NewBatch()
				for i := range leases {
					lease.Lease{ID: lease.ID(i + 1), TTLSeconds: 60}.WriteToBatch(b, KeyspacePrefix(id))
				}
				others, err := MetadataRowsFromBatch(b)
				if err != nil {
					t.Fatal(err)
				}
				parts := []ImportChunk{{MetadataRows: others}}
				for first := 0; first < rows; first += 100 {
					parts = append(parts, leasedRows(t, first, 100, leases))
				}
				if !leasesFirst {
					slices.Reverse(parts[1:])
					slices.Reverse(parts)
				}
				for i, f := range parts {
					m.must(NewImportRowsCommand(id, f))
					if i == len(parts)/2 {
						restart()
					}
				}
				e := m.engine.(*countingEngine)
				e.scanned = 0
				m.must(NewFinishImportCommand(id))
				if e.scanned > 10 {
					t.Errorf("it reads %d rows", e.scanned)
				}
				held := func() (all string) {
					k, n := m.KeyspaceByName("one"), 0
					for _, id := range k.Leases().ListIDs() {
						keys := k.Leases().AttachedKeys(id)
						all += fmt.Sprintf("%d %s\n", id, keys)
						n += len(keys)
					}
					if want := rows / 3 / 3; n != want {
						t.Errorf("%d keys have a lease, not %d", n, want)
					}
					return all
				}
				before := held()
				restart()
				if after := held(); after != before {
					t.Errorf("leases have the keys\n%s\nand after a restart\n%s", before, after)
				}
			})
		}
	}
}
