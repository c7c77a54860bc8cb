package state

import (
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
)

// mover moves a keyspace from one machine to another, step by step.
type mover struct {
	t               *testing.T
	home, from, to  *testMachine
	source, target  KeyspaceID
	copied          int64
	release         func()
	partBytes, puts int
}

func (m *mover) put(f ImportChunk) error {
	m.puts++
	m.to.must(NewImportRowsCommand(m.target, f))
	return nil
}

func (m *mover) begin(to GroupID) {
	m.t.Helper()
	m.home.must(NewMoveKeyspaceCommand(m.source, to))
	target := m.home.ReplacementKeyspace(m.source)
	m.target = target.ID()
	if m.to != m.home {
		m.to.must(NewPlaceKeyspaceCommand(1, target.Info()))
	}
	m.release = m.from.KeyspaceByID(m.source).PauseCompaction()
}

func (m *mover) copyMore() {
	m.t.Helper()
	var err error
	if m.copied, err = m.from.KeyspaceByID(m.source).CopyRevisions(m.copied, m.partBytes, m.put); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mover) end() {
	m.t.Helper()
	m.copyAll()
	m.home.must(NewSwitchKeyspaceCommand(m.target, 7))
	if m.from != m.home {
		m.from.must(NewRemovePlacementCommand(m.home.CatalogAppliedIndex(), m.source))
	}
	m.release()
}

// copyAll copies the remaining rows and opens the target keyspace.
func (m *mover) copyAll() {
	m.t.Helper()
	m.from.must(NewFreezeKeyspaceCommand(m.source, m.target, true))
	if r := m.from.runIn(m.source, KindPut, put("late", "x")); !errors.Is(r.Err, ErrKeyspaceMoving) {
		m.t.Errorf("a frozen keyspace takes a put: %v", r.Err)
	}
	m.copyMore()
	if err := m.from.KeyspaceByID(m.source).CopyMetadataRows(m.target, m.partBytes, m.put); err != nil {
		m.t.Fatal(err)
	}
	m.to.must(NewFinishImportCommand(m.target))
}

// clientView returns what clients can read from a keyspace at all revisions.
func clientView(t *testing.T, k *Keyspace) string {
	t.Helper()
	out := fmt.Sprintf("revision %d, compacted %d, %d leases, %v, users %v\n", k.KV().Rev(), k.KV().CompactRev(),
		k.Leases().Len(), k.Alarms(), k.Auth().UserNames())
	for rev := max(k.KV().CompactRev(), 1); rev <= k.KV().Rev(); rev++ {
		r, err := k.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev})
		if err != nil {
			t.Fatal(err)
		}
		hash, _, _, err := k.KV().HashKV(rev)
		if err != nil {
			t.Fatal(err)
		}
		out += fmt.Sprintf("%d %x", rev, hash)
		for _, kv := range r.Kvs {
			out += " " + fmt.Sprint(kv)
		}
		out += "\n"
	}
	return out
}

// A keyspace has the same contents after a move, whatever happens during it.
func TestMoveKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			home := openMachineOf(t, opener, t.TempDir(), Options{Group: FirstGroup})
			home.bootstrap()
			home.must(NewAddGroupCommand(2))
			open := func() *testMachine {
				return openMachineOf(t, opener, dir, Options{Group: 2, FirstGroupMachine: func() *Machine { return home.Machine }})
			}
			other := open()
			other.bootstrap()
			home.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{QuotaBytes: 9}, false))
			first := home.KeyspaceByName("one")
			do := func(m *testMachine, id KeyspaceID, k CommandKind, r proto.Message) {
				t.Helper()
				if r := m.runIn(id, k, r); r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			do(home, first.ID(), KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 60})
			do(home, first.ID(), KindPut, &pb.PutRequest{Key: []byte("leased"), Value: []byte("v"), Lease: 7})
			fill := func(m *testMachine, id KeyspaceID, from int) {
				for i := from; i < from+50; i++ {
					do(m, id, KindPut, put(fmt.Sprint(i%7), fmt.Sprint(i)))
					if i%5 == 0 {
						do(m, id, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte(fmt.Sprint(i % 7))})
					}
				}
			}
			fill(home, first.ID(), 0)

			there := &mover{t: t, home: home, from: home, to: other, source: first.ID(), partBytes: 300}
			there.begin(2)
			there.copyMore()
			fill(home, first.ID(), 50)
			// This compaction removes rows of keys that were deleted after the first copy.
			do(home, first.ID(), KindCompact, &pb.CompactionRequest{Revision: first.KV().Rev() - 3})
			home.settle()
			there.copyMore()
			do(home, first.ID(), KindUserAdd, &pb.AuthUserAddRequest{Name: "ann", Options: &authpb.UserAddOptions{NoPassword: true}})
			fill(home, first.ID(), 100)
			before := clientView(t, first)
			there.end()
			if there.puts < 10 {
				t.Errorf("all came in %d parts", there.puts)
			}
			moved := other.KeyspaceByID(there.target)
			if now := clientView(t, moved); now != before {
				t.Errorf("before\n%s\nafter\n%s", before, now)
			}
			check := func(group GroupID, id KeyspaceID) {
				t.Helper()
				i := home.KeyspaceByName("one").Info()
				if i.ID != id || i.Group != group || i.OriginalID != first.ID() || i.RaftTermOffset != 7 ||
					i.Settings.QuotaBytes != 9 || i.Importing || i.ReplacesID != 0 {
					t.Errorf("the catalogue says %+v", i)
				}
				if home.KeyspaceByOriginalID(first.ID()) != home.KeyspaceByName("one") || home.KeyspaceByName("one").ID() != id {
					t.Error("its first ID does not lead to it")
				}
			}
			check(2, there.target)

			// After a restart and the rest of the compaction, the keyspace moves back.
			other.settle()
			if _, err := other.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := other.Close(); err != nil {
				t.Fatal(err)
			}
			other = open()
			fill(other, there.target, 150)
			before = clientView(t, other.KeyspaceByID(there.target))
			back := &mover{t: t, home: home, from: other, to: home, source: there.target, partBytes: 300}
			back.begin(1)
			back.copyMore()
			if home.KeyspaceByID(back.target).IsServable() {
				t.Error("the target is ready before its time")
			}
			back.end()
			home.settle()
			if now := clientView(t, home.KeyspaceByName("one")); now != before {
				t.Errorf("before\n%s\nafter\n%s", before, now)
			}
			check(0, back.target)
		})
	}
}

// observed is an engine that calls observe before each batch.
type observed struct {
	engine.Engine
	observe *func()
}

func (o observed) Apply(b *engine.Batch) error {
	(*o.observe)()
	return o.Engine.Apply(b)
}

type observedOpener struct {
	engine.Opener
	observe *func()
}

func (o observedOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	return observed{e, o.observe}, err
}

// KeyspaceByOriginalID finds a keyspace at every point of its move.
func TestFindByOriginDuringMove(t *testing.T) {
	observe := func() {}
	home := openMachineOf(t, observedOpener{testEngines()["memory"], &observe}, t.TempDir(), Options{Group: FirstGroup})
	home.bootstrap()
	home.must(NewAddGroupCommand(2))
	home.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	one := home.KeyspaceByName("one").ID()
	home.must(NewMoveKeyspaceCommand(one, 2))
	looks := 0
	observe = func() {
		if looks++; home.KeyspaceByOriginalID(one) == nil {
			t.Error("it is gone while the move ends")
		}
	}
	home.must(NewSwitchKeyspaceCommand(home.ReplacementKeyspace(one).ID(), 7))
	if looks == 0 || home.KeyspaceByOriginalID(one) != home.KeyspaceByName("one") {
		t.Errorf("looked %d times; the keyspace has not moved", looks)
	}
}

// After an aborted move, the source is usable again and the target is deleted.
func TestAbandonedMove(t *testing.T) {
	home := openMachineOf(t, testEngines()["memory"], t.TempDir(), Options{Group: FirstGroup})
	home.bootstrap()
	home.must(NewAddGroupCommand(2))
	home.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	one := home.KeyspaceByName("one")
	home.must(NewMoveKeyspaceCommand(one.ID(), 2))
	if r := home.runAll(NewMoveKeyspaceCommand(one.ID(), 2)).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrKeyspaceMoving) {
		t.Errorf("it moves twice: %v", r.Err)
	}
	target := home.ReplacementKeyspace(one.ID()).ID()
	home.must(NewFreezeKeyspaceCommand(one.ID(), target, true))
	home.must(NewAbortImportCommand(target))
	if !home.IsPermanentlyDeleted(target) || home.KeyspaceByName("one") != one {
		t.Error("the target is still there")
	}
	if r := home.runAll(NewSwitchKeyspaceCommand(target, 0)).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrKeyspaceNotFound) {
		t.Errorf("a target that was given up takes the place: %v", r.Err)
	}
	home.must(NewFreezeKeyspaceCommand(one.ID(), target, false))
	before := home.CatalogChangeCount()
	home.must(NewFreezeKeyspaceCommand(one.ID(), target, true)) // a late command from a mover that has already aborted
	if home.CatalogChangeCount() == before {
		t.Error("a leader cannot see that it has to end a freeze")
	}
	home.must(NewFreezeKeyspaceCommand(one.ID(), target, false))
	if r := home.runIn(one.ID(), KindPut, put("a", "b")); r.Err != nil {
		t.Error(r.Err)
	}
	if r := home.runAll(NewAbortImportCommand(one.ID())).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrKeyspaceNotFound) {
		t.Errorf("a keyspace in use can be given up: %v", r.Err)
	}
}
