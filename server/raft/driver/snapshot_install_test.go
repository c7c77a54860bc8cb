package driver

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// receiveSnapshot delivers another member's snapshot with a few keys to a new member, before any other
// message. It returns the snapshot's index.
func receiveSnapshot(t *testing.T, d *Driver) uint64 {
	t.Helper()
	m, stream := snapshotFor(t, d)
	if err := d.ReceiveSnapshot(t.Context(), m, stream); err != nil {
		t.Fatal(err)
	}
	return m.GetSnapshot().GetMetadata().GetIndex()
}

// snapshotFor returns the snapshot of another member with some keys.
func snapshotFor(t *testing.T, d *Driver) (*raftpb.Message, io.Reader) {
	t.Helper()
	from := newDriver(t, memdisk.New(2), 1, 1)
	from.Start(&noPeers{}, nil)
	for range 20 {
		if r, _, err := from.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	from.Close()
	snap, err := from.Machine().Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = snap.Close() }() // the snapshot is only read, so a Close error does not matter
	var stream bytes.Buffer
	if err := raftgroup.WriteSnapshot(&stream, state.MaxSupportedFeatureLevel, 1, snap.Index, snap.Term, snap); err != nil {
		t.Fatal(err)
	}
	leader, self, term := uint64(2), d.cfg.ID, snap.Term+1
	m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: &leader, To: &self, Term: &term}
	return raftgroup.NewSnapshotMessage(m, snap.Index, snap.Term, snap.ConfState), &stream
}

// unreadableOpener opens engines whose keys cannot be read once they are flushed. onRead is called before
// each attempt.
type unreadableOpener struct {
	memory.Opener
	onRead func()
}

func (o unreadableOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	return &unreadableEngine{Engine: e, onRead: o.onRead}, err
}

type unreadableEngine struct {
	engine.Engine
	onRead  func()
	flushed bool
}

var errUnreadable = errors.New("the keys cannot be read")

func (e *unreadableEngine) Flush() error {
	e.flushed = true
	return e.Engine.Flush()
}

func (e *unreadableEngine) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if e.flushed && s == engine.RevisionsSpace {
		e.onRead()
		return errUnreadable
	}
	return e.Engine.Scan(s, from, to, fn)
}

// installUnreadable delivers a snapshot that the member cannot open, and then restarts the member. It returns
// the snapshot's index.
func installUnreadable(t *testing.T, fs *memdisk.FS, onRead func(), members ...uint64) (restarted *Driver, index uint64) {
	t.Helper()
	d := newDriverWithEngine(t, unreadableOpener{memory.Opener{FS: fs}, onRead}, fs, 1, members...)
	d.Start(&noPeers{}, nil)
	index = receiveSnapshot(t, d)
	<-d.Done()
	if !errors.Is(d.Err(), errUnreadable) {
		t.Fatalf("the installation ends with %v", d.Err())
	}
	d.Close()
	_ = d.cfg.Log.(*wal.Log).Close() // the disk may have failed
	fs.Crash()
	return newDriver(t, fs, 2), index
}

// Two indexes are in memory while a snapshot is installed. If the process is killed then, the next startup
// uses the snapshot.
func TestSnapshotSurvivesCrashWhileBuildingIndex(t *testing.T) {
	fs := memdisk.New(1)
	killed := func() { fs.CrashAfterOperations(0) }
	d, index := installUnreadable(t, fs, killed)
	if applied, _ := d.Machine().AppliedIndexAndTerm(); applied != index {
		t.Errorf("the next start is at index %d, and the snapshot at %d", applied, index)
	}
	if first := d.groupLog.FirstIndex(); first != index+1 {
		t.Errorf("the log begins at %d after the snapshot of index %d", first, index)
	}
}

// A member keeps its state if it cannot open the snapshot that it received.
func TestStateIsKeptIfItsReplacementCannotBeOpened(t *testing.T) {
	d, index := installUnreadable(t, memdisk.New(1), func() {}, 1, 2, 3)
	if applied, _ := d.Machine().AppliedIndexAndTerm(); applied == 0 || applied >= index {
		t.Errorf("the next start is at index %d, and the snapshot at %d", applied, index)
	}
}

// undeletableFS is a file system on which the first engine cannot be removed.
type undeletableFS struct{ *memdisk.FS }

func (d undeletableFS) RemoveAll(name string) error {
	if strings.HasSuffix(name, "/1") {
		return errors.New("device or resource busy")
	}
	return d.FS.RemoveAll(name)
}

// A member keeps running even if the engine that a snapshot replaced cannot be removed.
func TestUnremovableOldEngineIsNotFatal(t *testing.T) {
	fs := memdisk.New(1)
	d := newDriver(t, fs, 1)
	engines, e, err := raftgroup.OpenEngines(undeletableFS{fs}, "/engine", memory.Opener{FS: fs})
	if err := errors.Join(err, e.Close()); err != nil {
		t.Fatal(err)
	}
	d.cfg.Engines = engines
	d.Start(&noPeers{}, nil)
	defer d.Close()
	index := receiveSnapshot(t, d)
	// The member is the only voter, so this succeeds as long as it is running.
	if err := d.ReadBarrier(t.Context()); err != nil {
		t.Fatal(err, d.Err())
	}
	if applied, _ := d.Machine().AppliedIndexAndTerm(); applied < index {
		t.Errorf("it is at index %d after the snapshot of index %d", applied, index)
	}
}
