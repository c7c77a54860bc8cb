package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// restartableMember is the storage of a member that is stopped and restarted.
type restartableMember struct {
	t       *testing.T
	disk    *memdisk.FS
	log     *wal.Log
	engines *Engines
	engine  engine.Engine
	machine *state.Machine
	// flushed is the applied index that is durable in the engine. image is the result of loading the index
	// checkpoint at the last startup, or errNotAsked if no load was reported.
	flushed uint64
	image   error
}

var errNotAsked = errors.New("there was no image")

func (r *restartableMember) open() {
	r.t.Helper()
	check := func(err error) {
		r.t.Helper()
		if err != nil {
			r.t.Fatal(err)
		}
	}
	var err error
	r.log, err = wal.Open(wal.Options{FS: r.disk, Dir: "log", SegmentSizeBytes: 8 << 10})
	check(err)
	r.engines, r.engine, err = OpenEngines(r.disk, "engine", memory.Opener{FS: r.disk})
	// Make the new directories durable, as package node does at startup.
	check(errors.Join(err, r.disk.SyncDir(".")))
	r.image = errNotAsked
	r.machine, err = r.engines.OpenStateMachine(state.Options{
		Engine: r.engine, Group: testGroup, OnCheckpointLoad: func(err error) { r.image = err },
	})
	check(err)
	if index, _ := r.machine.AppliedIndexAndTerm(); index == 0 {
		one := uint64(1)
		check(r.machine.Bootstrap(7, []state.Member{{ID: 1, PeerURLs: []string{"http://a"}}}))
		check(r.log.Append([]wal.Write{{
			GroupID: logGroup, ResetTo: &wal.Position{Index: 1, Term: 1}, HardState: &raftpb.HardState{Term: &one, Commit: &one},
		}}))
	}
	check(ReconcileLogWithState(r.log, r.machine))
	r.flushed, _ = r.machine.AppliedIndexAndTerm()
	check(ReplayLog(r.log.Group(logGroup), r.machine, r.log.Group(logGroup).LastIndex()))
}

// put appends and applies entries of one put each.
func (r *restartableMember) put(keys ...string) {
	r.t.Helper()
	for _, key := range keys {
		one, index := uint64(1), r.log.Group(logGroup).LastIndex()+1
		body, err := proto.Marshal(&pb.PutRequest{Key: []byte(key), Value: make([]byte, 700)})
		if err != nil {
			r.t.Fatal(err)
		}
		data := state.EncodeCommands(state.ProposerID{}, 1, []state.Command{{Kind: state.KindPut, Body: body}})
		err = r.log.Append([]wal.Write{{
			GroupID: logGroup, HardState: &raftpb.HardState{Term: &one, Commit: &index},
			Entries: []*raftpb.Entry{{Index: &index, Term: &one, Data: data}},
		}})
		if err == nil {
			err = ReplayLog(r.log.Group(logGroup), r.machine, index)
		}
		if err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *restartableMember) prepareRestart() error {
	return PrepareRestart(r.log, r.engines, r.machine, r.flushed, func(durable uint64) uint64 { return durable })
}

func (r *restartableMember) close() error { return errors.Join(r.machine.Close(), r.log.Close()) }

// After a graceful shutdown, a member starts from its index checkpoint with an empty log. The checkpoint is
// also used if rows were added to the engine since.
func TestPrepareRestart(t *testing.T) {
	r := &restartableMember{t: t, disk: memdisk.New(1)}
	r.open()
	r.put("a", "b", "a")
	if err := errors.Join(r.prepareRestart(), r.close()); err != nil {
		t.Fatal(err)
	}
	// The second iteration restarts without any changes in between.
	for range 2 {
		r.open()
		if index, _ := r.machine.AppliedIndexAndTerm(); r.image != nil || r.machine.CheckpointAppliedIndex() != 4 ||
			index != 4 || r.flushed != 4 ||
			r.log.Group(logGroup).FirstIndex() != 5 || r.machine.KV().Rev() != 4 {
			t.Fatalf("opened at index %d, %d of it flushed, image %v of %d, log from %d", index, r.flushed, r.image,
				r.machine.CheckpointAppliedIndex(), r.log.Group(logGroup).FirstIndex())
		}
		if err := errors.Join(r.prepareRestart(), r.close()); err != nil {
			t.Fatal(err)
		}
	}

	r.open()
	r.put("c")
	// One more put is too little to make a new flush and checkpoint worthwhile.
	if err := errors.Join(r.prepareRestart(), r.close()); err != nil {
		t.Fatal(err)
	}
	r.open()
	if r.image != nil || r.flushed != 4 || r.machine.KV().Rev() != 5 {
		t.Errorf("%d is flushed, image: %v, revision %d", r.flushed, r.image, r.machine.KV().Rev())
	}
	if _, err := r.machine.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := r.close(); err != nil {
		t.Fatal(err)
	}
	r.open()
	if c, err := r.machine.KV().Range([]byte("c"), nil, mvcc.RangeOptions{}); err != nil || r.image != nil ||
		r.flushed != 5 || r.machine.CheckpointAppliedIndex() != 4 || len(c.KVs) != 1 || c.KVs[0].ModRevision != 5 {
		t.Errorf("%d is flushed, image: %v of %d; c is %v, %v", r.flushed, r.image, r.machine.CheckpointAppliedIndex(), c.KVs, err)
	}
}

// If the volume has no space for a checkpoint in addition to the next flush, the previous checkpoint is
// removed and no new one is written. The engine is still flushed.
func TestCheckpointYieldsSpaceToFlush(t *testing.T) {
	r := &restartableMember{t: t, disk: memdisk.New(1)}
	r.open()
	r.put("a", "b")
	if err := errors.Join(r.prepareRestart(), r.close()); err != nil {
		t.Fatal(err)
	}
	r.open()
	r.put(manyKeys...)
	applied, _ := r.machine.AppliedIndexAndTerm()
	r.engines.HasCheckpointSpace = func() bool { return false }
	if err := r.prepareRestart(); !errors.Is(err, ErrNoCheckpointSpace) {
		t.Errorf("without room for an image: %v", err)
	}
	if image, err := r.engines.OpenCheckpoint(); image != nil || err != nil {
		t.Errorf("an image is left: %v", err)
	}
	if err := r.close(); err != nil {
		t.Fatal(err)
	}
	r.open()
	if r.flushed != applied {
		t.Errorf("%d of %d entries are flushed", r.flushed, applied)
	}
	if err := r.close(); err != nil {
		t.Fatal(err)
	}
}

// Writing a checkpoint is aborted when the volume runs out of space, and the previous checkpoint is kept.
func TestCheckpointAbortsWithoutSpace(t *testing.T) {
	r := &restartableMember{t: t, disk: memdisk.New(1)}
	r.open()
	r.put("a", "b")
	if err := r.prepareRestart(); err != nil {
		t.Fatal(err)
	}
	written := 0
	r.engines.HasCheckpointSpace = func() bool { return written < 4*checkpointSyncIntervalBytes }
	err := r.engines.WriteCheckpoint(func(w io.WriterAt) error {
		for written < 100*checkpointSyncIntervalBytes {
			n, err := w.WriteAt(make([]byte, checkpointSyncIntervalBytes/4), int64(written))
			if written += n; err != nil {
				return err
			}
		}
		return nil
	})
	if !errors.Is(err, ErrNoCheckpointSpace) || written > 5*checkpointSyncIntervalBytes {
		t.Errorf("%d bytes are written: %v", written, err)
	}
	names, err := r.disk.List("engine")
	if err != nil || !slices.Equal(names, []string{"1", "1.index", "CURRENT"}) {
		t.Errorf("%q are left: %v", names, err)
	}
	if err := r.close(); err != nil {
		t.Fatal(err)
	}
}

// A member that flushed and wrote a checkpoint just before stopping still has a log to truncate.
func TestShutdownTruncatesLogAfterFlush(t *testing.T) {
	r := &restartableMember{t: t, disk: memdisk.New(1)}
	r.open()
	r.put("a", "b")
	_, err := r.machine.Flush()
	if err := errors.Join(err, r.engines.WriteCheckpoint(r.machine.WriteCheckpoint), r.close()); err != nil {
		t.Fatal(err)
	}
	r.open()
	before := r.log.Group(logGroup).FirstIndex()
	if err := r.prepareRestart(); err != nil {
		t.Fatal(err)
	}
	if first := r.log.Group(logGroup).FirstIndex(); before > 3 || first != 4 {
		t.Errorf("the log began at %d and begins at %d, want 4", before, first)
	}
	if err := r.close(); err != nil {
		t.Fatal(err)
	}
}

// After a power failure at any disk operation, the next startup finds everything that was stored.
func TestPowerCutWhilePreparingRestart(t *testing.T) {
	for cut := 0; ; cut++ {
		r := &restartableMember{t: t, disk: memdisk.New(uint64(cut))}
		r.open()
		r.put("a", "b")
		if cut%2 == 1 {
			if err := errors.Join(r.prepareRestart(), r.close()); err != nil {
				t.Fatal(err)
			}
			r.open()
			r.put(manyKeys...)
		}
		rev := r.machine.KV().Rev()
		r.disk.CrashAfterOperations(cut / 2)
		err := errors.Join(r.prepareRestart(), r.close())
		r.disk.Crash()
		r.open()
		if got := r.machine.KV().Rev(); got != rev {
			t.Fatalf("cut %d: revision %d was there, %d is", cut, rev, got)
		}
		scanned, serr := mvcc.Open(r.engine, testGroup.Prefix())
		if serr == nil {
			serr = r.machine.KV().CompareIndex(scanned)
		}
		if serr != nil {
			t.Fatalf("cut %d: the index is not that of the rows: %v", cut, serr)
		}
		if err == nil {
			return
		}
	}
}

// manyKeys holds enough keys to make PrepareRestart flush again.
var manyKeys = func() (keys []string) {
	for i := range 1600 {
		keys = append(keys, fmt.Sprintf("key/%04d", i%50))
	}
	return keys
}()
