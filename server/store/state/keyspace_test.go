package state

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

const firstKeyspace = KeyspaceID(engine.FirstKeyspacePrefix)

// anyCommand returns a command for a random keyspace, or one that creates, imports or deletes a keyspace.
func (g *generator) anyCommand(t *testing.T, term uint64) Command {
	id := firstKeyspace + KeyspaceID(g.rng.Intn(8))
	name := string(rune('a' + g.rng.Intn(5)))
	switch n := g.rng.Intn(100); {
	case n < 70:
		return g.command(t, term)
	case n < 92:
		c := g.command(t, term)
		c.Keyspace = id
		return c
	case n < 95:
		return NewCreateKeyspaceCommand(name, KeyspaceSettings{QuotaBytes: int64(n)}, g.chance(40))
	case n < 96 && g.chance(50):
		watchers := int64(n)
		return NewChangeSettingsCommand(name,
			SettingsChange{MaxWatchers: &watchers, HistoryRetentionSeconds: &watchers, ClientCA: []byte("ca")})
	case n < 96:
		return NewSetSettingsCommand(name, KeyspaceSettings{MaxWatchers: int64(n), ClientCA: []byte("ca")})
	case n < 97:
		return NewImportRowsCommand(id, importChunk(t, id, g.rng.Intn(3), g.rng.Intn(3)))
	case n < 99:
		return NewFinishImportCommand(id)
	}
	switch g.rng.Intn(6) {
	case 0:
		return NewDeleteKeyspaceAtRevCommand(id, int64(g.rng.Intn(9)))
	case 1, 2:
		return NewSoftDeleteKeyspaceCommand(id, int64(g.rng.Intn(9)), time.UnixMilli(int64(g.rng.Intn(9))))
	case 3:
		return NewUndeleteKeyspaceCommand(id, name)
	case 4:
		return NewPurgeKeyspaceCommand(&KeyspaceInfo{ID: id, DeletedAtUnixMillis: int64(g.rng.Intn(9))})
	}
	return NewDeleteKeyspaceCommand(id)
}

// importChunk returns a chunk with one row per revision, starting at first, and a lease.
func importChunk(t testing.TB, id KeyspaceID, first, rows int) (f ImportChunk) {
	t.Helper()
	for rev := first + 2; rev < first+2+rows; rev++ {
		value := fmt.Sprintf("\x0a\x01k\x10%c\x18%c\x20\x01\x2a\x01v", rev, rev)
		key := fmt.Sprintf("%s%c_%s", strings.Repeat("\x00", 7), rev, strings.Repeat("\x00", 8))
		f.RevisionRows = append(f.RevisionRows, mvcc.Row{Key: []byte(key), Value: []byte(value)})
	}
	b := engine.NewBatch()
	lease.Lease{ID: 1, TTLSeconds: 9}.WriteToBatch(b, KeyspacePrefix(id))
	others, err := MetadataRowsFromBatch(b)
	if err != nil {
		t.Fatal(err)
	}
	f.MetadataRows = others
	return f
}

// describeKeyspaces returns all observable state of the keyspaces as text.
func (m *testMachine) describeKeyspaces() string {
	m.t.Helper()
	var s strings.Builder
	for _, k := range append(m.Keyspaces(), m.SoftDeletedKeyspaces()...) {
		fmt.Fprintf(&s, "%+v", *k.Info())
		if k.IsServable() {
			hash, err := k.Hash()
			hashKV, _, _, err2 := k.KV().HashKV(0)
			if err := errors.Join(err, err2); err != nil {
				m.t.Fatal(err)
			}
			fmt.Fprintf(&s, " %x %x %d %d %v %v %d", hash, hashKV, k.KV().Rev(), k.KV().CompactRev(),
				k.Leases().ListIDs(), k.Alarms(), k.Size().UsedBytes)
		}
		s.WriteString("\n")
	}
	return s.String()
}

// runIn is like run for a non-default keyspace.
func (m *testMachine) runIn(id KeyspaceID, k CommandKind, body proto.Message) CommandResult {
	m.t.Helper()
	c := command(m.t, k, body)
	c.Keyspace = id
	return m.runAll(c).EntryResults[0].CommandResults[0]
}

// Changes to one keyspace are invisible in the others, and survive a restart.
func TestKeyspaces(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachine(t, opener, dir)
			m.bootstrap()
			m.do(KindPut, put("a", "default"))
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{QuotaBytes: 5}, false))
			m.must(NewCreateKeyspaceCommand("two", KeyspaceSettings{}, false))
			one, two := m.KeyspaceByName("one"), m.KeyspaceByName("two")
			for i := range 20 {
				m.runIn(one.ID(), KindPut, put("a", fmt.Sprint(i)))
			}
			if r := m.runIn(one.ID(), KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 60}); r.Err != nil {
				t.Fatal(r.Err)
			}
			m.runIn(two.ID(), KindAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 10})
			if r := m.runIn(two.ID(), KindPut, put("a", "x")); !errors.Is(r.Err, ErrNoSpace) {
				t.Errorf("a full keyspace takes a put: %v", r.Err)
			}
			if r := m.runIn(one.ID(), KindCompact, &pb.CompactionRequest{Revision: 20}); r.Err != nil {
				t.Fatal(r.Err)
			}
			m.settle()
			check := func(m *testMachine) {
				t.Helper()
				one, two := m.KeyspaceByName("one"), m.KeyspaceByName("two")
				if m.KV().Rev() != 2 || one.KV().Rev() != 21 || two.KV().Rev() != 1 || one.KV().CompactRev() != 20 {
					t.Errorf("revisions %d, %d and %d", m.KV().Rev(), one.KV().Rev(), two.KV().Rev())
				}
				if m.Leases().Len() != 0 || one.Leases().Len() != 1 || len(m.Alarms()) != 0 || len(two.Alarms()) != 1 {
					t.Error("leases or alarms are in another keyspace")
				}
				r, err := one.Range(&pb.RangeRequest{Key: []byte("a")})
				if err != nil || string(r.Kvs[0].Value) != "19" {
					t.Errorf("read %v, %v", r, err)
				}
				if n := one.Size().UsedBytes; n < 50 || n > 200 {
					t.Errorf("two rows count as %d bytes", n)
				}
			}
			check(m)
			before := m.describeKeyspaces()
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = openMachine(t, opener, dir)
			check(m)
			if now := m.describeKeyspaces(); now != before {
				t.Errorf("before a restart\n%s\nand after it\n%s", before, now)
			}
		})
	}
}

func (m *testMachine) must(c Command) {
	m.t.Helper()
	if r := m.runAll(c).EntryResults[0].CommandResults[0]; r.Err != nil {
		m.t.Fatal(r.Err)
	}
}

// A deleted keyspace rejects commands immediately, its rows are purged, and its ID is never reused.
func TestDeletedKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t, opener, t.TempDir())
			m.bootstrap()
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
			k := m.KeyspaceByName("one")
			for i := range 500 {
				m.runIn(k.ID(), KindPut, put(fmt.Sprint(i), "v"))
			}
			m.must(NewDeleteKeyspaceCommand(k.ID()))
			if m.KeyspaceByName("one") != nil || !k.IsDeleted() {
				t.Error("it is still there")
			}
			if r := m.runIn(k.ID(), KindPut, put("a", "x")); !errors.Is(r.Err, ErrKeyspaceNotFound) {
				t.Errorf("it takes a put: %v", r.Err)
			}
			m.settle()
			from := k.keyPrefix.NewKey()
			for s := engine.Space(0); s < engine.SpaceCount; s++ {
				err := m.engine.Scan(s, from, engine.PrefixEnd(from), func(key, _ []byte) (bool, error) {
					return false, fmt.Errorf("row %x is left", key)
				})
				if err != nil {
					t.Error(err)
				}
			}
			if m.nonDefaultKeyspaceBytes.Load() != 0 {
				t.Errorf("%d bytes are counted", m.nonDefaultKeyspaceBytes.Load())
			}
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
			if again := m.KeyspaceByName("one"); again.ID() == k.ID() || again.KV().Rev() != 1 {
				t.Errorf("the new one has the ID %d and revision %d", again.ID(), again.KV().Rev())
			}
		})
	}
}

// An imported keyspace is unusable until the import has finished, also across a restart.
func TestImportedKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachine(t, opener, dir)
			m.bootstrap()
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
			id := m.KeyspaceByName("one").ID()
			m.must(NewImportRowsCommand(id, importChunk(t, id, 0, 2)))
			if r := m.runIn(id, KindPut, put("a", "x")); !errors.Is(r.Err, ErrKeyspaceNotFound) || m.KeyspaceByName("one").IsServable() {
				t.Errorf("it takes a put: %v", r.Err)
			}
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = openMachine(t, opener, dir)
			if r := m.runAll(NewImportRowsCommand(id, importChunk(t, id, 1, 2))).EntryResults[0].CommandResults[0]; !errors.Is(r.Err,
				ErrMalformedCommand) {
				t.Errorf("it takes a revision again: %v", r.Err)
			}
			m.must(NewImportRowsCommand(id, importChunk(t, id, 2, 2)))
			m.must(NewFinishImportCommand(id))
			k := m.KeyspaceByName("one")
			if !k.IsServable() || k.KV().Rev() != 5 || k.Leases().Len() != 1 {
				t.Fatalf("ready %v at revision %d with %d leases", k.IsServable(), k.KV().Rev(), k.Leases().Len())
			}
			if r := m.runIn(id, KindPut, put("a", "x")); r.Err != nil || k.KV().Rev() != 6 {
				t.Errorf("a put: %v, revision %d", r.Err, k.KV().Rev())
			}
			if r := m.runAll(NewImportRowsCommand(id, ImportChunk{})).EntryResults[0].CommandResults[0]; !errors.Is(r.Err,
				ErrKeyspaceExists) {
				t.Errorf("an open keyspace can be filled: %v", r.Err)
			}
		})
	}
}

func TestKeyspaceNames(t *testing.T) {
	for name, valid := range map[string]bool{
		"a": true, "tenant-1": true, "0": true, strings.Repeat("x", 63): true,
		"": false, "A": false, "a.b": false, "-a": false, "a-": false, "default": false, "ü": false, strings.Repeat("x", 64): false,
	} {
		if err := CheckKeyspaceName(name); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// An idle keyspace with 100 keys uses at most 100 KiB of memory, including its rows.
func TestIdleKeyspaceIsSmall(t *testing.T) {
	const count = 100
	m := newMachine(t)
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // a second collection frees what pools and finalizers still held
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	before := heap()
	for i := range count {
		name := fmt.Sprint("k", i)
		m.must(NewCreateKeyspaceCommand(name, KeyspaceSettings{}, false))
		txn := &pb.TxnRequest{}
		for k := range 100 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/things/%d", k), Value: make([]byte, 256)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		if r := m.runIn(m.KeyspaceByName(name).ID(), KindTxn, txn); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if each := (heap() - before) / count; each > 100<<10 {
		t.Errorf("an idle keyspace takes %d bytes", each)
	}
	runtime.KeepAlive(m)
}

// The time per command does not grow with the number of keyspaces that a batch has commands for: finding the applier
// of one keyspace does not look at those of the others.
func TestCommandsOfManyKeyspaces(t *testing.T) {
	const keyspaces, middle = 20, 10
	m := newMachine(t)
	var ids []KeyspaceID
	for i := range keyspaces {
		m.must(NewCreateKeyspaceCommand(fmt.Sprint("k", i), KeyspaceSettings{}, false))
		ids = append(ids, m.KeyspaceByName(fmt.Sprint("k", i)).ID())
	}
	a := m.beginBatch(m.published.Load(), nil)
	for _, id := range ids {
		a.applierForKeyspace(id)
	}
	want := a.keyspaceAppliers[middle]
	for i := range a.keyspaceAppliers {
		if i != middle {
			a.keyspaceAppliers[i] = &applier{keyspace: want.keyspace} // a search would stop at this decoy
		}
	}
	if got := a.applierForKeyspace(ids[middle]); got != want || got.keyspace.id != ids[middle] {
		t.Error("the keyspace's applier was not found directly")
	}
}
