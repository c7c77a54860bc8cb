package state

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// rowsOf counts the rows of a keyspace, whether it was deleted or not.
func (m *testMachine) rowsOf(id KeyspaceID) (n int) {
	m.t.Helper()
	prefix := KeyspacePrefix(id).NewKey()
	for s := range engine.Space(engine.SpaceCount) {
		err := m.engine.Scan(s, prefix, engine.PrefixEnd(prefix), func(_, _ []byte) (bool, error) { n++; return true, nil })
		if err != nil {
			m.t.Fatal(err)
		}
	}
	return n
}

// manyRows returns a chunk with one put per revision.
func manyRows(t testing.TB, first, n int) (f ImportChunk) {
	t.Helper()
	for rev := int64(first + 2); len(f.RevisionRows) < n; rev++ {
		row, err := proto.Marshal(&mvccpb.KeyValue{Key: fmt.Append(nil, rev), CreateRevision: rev, ModRevision: rev, Version: 1})
		if err != nil {
			t.Fatal(err)
		}
		key := append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_')
		f.RevisionRows = append(f.RevisionRows, mvcc.Row{Key: binary.BigEndian.AppendUint64(key, 0), Value: row})
	}
	return f
}

// No single Apply or BackgroundStep call removes more than a few rows of a deleted keyspace, however the
// keyspace was populated. The purge resumes after a restart, and the name can be reused.
func TestPurgeIsIncremental(t *testing.T) {
	const rows, stepRows = 2000, 100
	ways := map[string]func(m *testMachine) (KeyspaceID, Command){
		"deleted": func(m *testMachine) (KeyspaceID, Command) {
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
			id := m.KeyspaceByName("one").ID()
			var cmds []Command
			for i := range rows / 2 {
				for kind, body := range map[CommandKind]proto.Message{
					KindPut: put(fmt.Sprint(i), "v"), KindLeaseGrant: &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 60},
				} {
					c := command(m.t, kind, body)
					c.Keyspace = id
					cmds = append(cmds, c)
				}
			}
			m.runAll(cmds...)
			return id, NewDeleteKeyspaceCommand(id)
		},
		"import given up": func(m *testMachine) (KeyspaceID, Command) {
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
			id := m.KeyspaceByName("one").ID()
			for first := 0; first < rows; first += 100 {
				m.must(NewImportRowsCommand(id, manyRows(m.t, first, 100)))
			}
			return id, NewAbortImportCommand(id)
		},
	}
	for name, opener := range testEngines() {
		for way, fill := range ways {
			t.Run(name+"/"+way, func(t *testing.T) {
				dir := t.TempDir()
				m := openMachine(t, opener, dir)
				m.bootstrap()
				id, end := fill(m)
				left := m.rowsOf(id)
				if left < rows {
					t.Fatalf("there are only %d rows", left)
				}
				step := func(do func()) {
					t.Helper()
					before := left
					do()
					if left = m.rowsOf(id); before-left > stepRows {
						t.Fatalf("%d rows went at once, of %d", before-left, before)
					}
				}
				step(func() { m.must(end) })
				m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
				again := m.KeyspaceByName("one").ID()
				for n, more := 0, true; more; n++ {
					step(func() {
						var err error
						if more, err = m.BackgroundStep(stepRows, nil); err != nil {
							t.Fatal(err)
						}
					})
					if r := m.runIn(again, KindPut, put("a", fmt.Sprint(n))); r.Err != nil {
						t.Fatal(r.Err)
					}
					if n == 5 {
						if _, err := m.Flush(); err != nil {
							t.Fatal(err)
						}
						if err := m.Close(); err != nil {
							t.Fatal(err)
						}
						m = openMachine(t, opener, dir)
					}
				}
				if left > 0 || len(m.keyspaceIDsToPurge) > 0 {
					t.Errorf("%d rows are left, and %d marks", left, len(m.keyspaceIDsToPurge))
				}
				if r, err := m.KeyspaceByName("one").Range(&pb.RangeRequest{Key: []byte("a")}); err != nil || r.Count != 1 {
					t.Errorf("the new keyspace has %v, %v", r, err)
				}
			})
		}
	}
}

// On a saturated member, many writes are applied between two calls of BackgroundStep.
func TestBackgroundWorkOutpacesWrites(t *testing.T) {
	const oldRows, rowsPerCycle, stepRows = 6000, 1000, 50
	starts := map[string]func(m *testMachine, k *Keyspace) CommandResult{
		"compaction": func(m *testMachine, k *Keyspace) CommandResult {
			return m.runIn(k.ID(), KindCompact, &pb.CompactionRequest{Revision: k.KV().Rev()})
		},
		"large delete": func(m *testMachine, k *Keyspace) CommandResult {
			return m.runIn(k.ID(), KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("old"), RangeEnd: []byte("ole")})
		},
	}
	for work, start := range starts {
		for _, name := range []string{"default", "tenant"} {
			t.Run(work+"/"+name, func(t *testing.T) {
				m := openMachineOf(t, testEngines()["memory"], t.TempDir(), Options{MaxTombstonesPerBatch: stepRows})
				m.bootstrap()
				m.runAll(NewRaiseFeatureLevelCommand(FeatureLevelLargeDeletes, []uint64{10, 20, 30}))
				k := m.Keyspace
				if name != "default" {
					m.must(NewCreateKeyspaceCommand(name, KeyspaceSettings{}, false))
					k = m.KeyspaceByName(name)
				}
				write := func(prefix string, keys int) {
					cmds := make([]Command, keys)
					for i := range cmds {
						cmds[i] = command(t, KindPut, put(fmt.Sprint(prefix, i), strings.Repeat("v", 400)))
						cmds[i].Keyspace = k.ID()
					}
					m.runAll(cmds...)
				}
				write("old", oldRows)
				write("old", oldRows)
				m.settle()
				if r := start(m, k); r.Err != nil || k.KV().BackgroundWorkDone() {
					t.Fatalf("no background work has started: %v", r.Err)
				}
				for written := 0; !k.KV().BackgroundWorkDone(); written += rowsPerCycle {
					if written >= oldRows {
						t.Fatalf("the work on %d rows is unfinished after %d writes", oldRows, written)
					}
					write("new", rowsPerCycle)
					if _, err := m.BackgroundStep(stepRows, nil); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}
