package driver

import (
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A running member writes index checkpoints that are consistent with its rows.
func TestCheckpointsOfRunningMember(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.cfg.MinKeysForIndexCheckpoint = 1
	d.Start(&noPeers{}, nil)
	for i := 0; ; i++ {
		if _, _, err := d.Propose(t.Context(), put(t, fmt.Sprint(i%40))); err != nil {
			t.Fatal(err)
		}
		if i%40 != 0 {
			continue
		}
		image, err := d.cfg.Engines.OpenCheckpoint()
		if err != nil || i > 100_000 {
			t.Fatalf("no image after %d puts: %v", i, err)
		}
		if image == nil {
			time.Sleep(time.Millisecond)
			continue
		}
		d.Close()
		if err := d.stateMachine.Load().VerifyCheckpoint(image); err != nil {
			t.Error(err)
		}
		if err := image.Close(); err != nil {
			t.Error(err)
		}
		return
	}
}

// newDriverWithCheckpoints returns a stopped driver with a few keys that writes a checkpoint at every flush.
// flush flushes it, and reports whether a checkpoint exists.
func newDriverWithCheckpoints(t *testing.T, fs *memdisk.FS) (d *Driver, flush func() (hasImage bool)) {
	t.Helper()
	d = newDriver(t, fs, 1, 1)
	d.Start(&noPeers{}, nil)
	for i := range 10 {
		if r, _, err := d.Propose(t.Context(), put(t, fmt.Sprint(i))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	d.cfg.MinKeysForIndexCheckpoint = 1
	flush = func() bool {
		t.Helper()
		d.checkpointSchedule.earliestNextCheckpointAt = time.Time{} // skip the cooldown
		if err := d.flushAndTruncateLog(); err != nil {
			t.Fatal(err)
		}
		return hasCheckpoint(t, d)
	}
	if !flush() {
		t.Fatal("a flush writes no image, so that this tests nothing")
	}
	return d, flush
}

func hasCheckpoint(t *testing.T, d *Driver) bool {
	t.Helper()
	image, err := d.cfg.Engines.OpenCheckpoint()
	if err != nil {
		t.Fatal(err)
	}
	return image != nil && image.Close() == nil
}

// A member without space for checkpoints removes the last one before it flushes, and writes a new one as soon
// as there is space.
func TestCheckpointIsRemovedWhenLowOnSpace(t *testing.T) {
	d, flush := newDriverWithCheckpoints(t, memdisk.New(1))
	for _, hasRoom := range []bool{false, false, true} {
		d.cfg.Engines.HasCheckpointSpace = func() bool { return hasRoom }
		if got := flush(); got != hasRoom {
			t.Errorf("there is an image: %v; there is room for it: %v", got, hasRoom)
		}
	}
}

// An incoming snapshot gets the space of the checkpoint that it makes obsolete. If the snapshot is not
// installed, the next flush writes a new checkpoint.
func TestCheckpointIsRemovedForSnapshot(t *testing.T) {
	d, flush := newDriverWithCheckpoints(t, memdisk.New(1))
	d.spaceReservations.checkFreeSpace = func(int64) error {
		if hasCheckpoint(t, d) {
			return errors.New("full")
		}
		return nil
	}
	imp, err := d.importSnapshot(snapshotFor(t, d))
	if err != nil {
		t.Fatal(err)
	}
	if err := imp.Discard(); err != nil {
		t.Fatal(err)
	}
	d.releaseSnapshotSpace(imp.reservedBytes)
	if !flush() {
		t.Error("a snapshot was not installed, and there is no other image")
	}
}

// If a checkpoint cannot be written, the previous one is kept, unless a compaction has invalidated it: the
// new checkpoint may need its space.
func TestInvalidCheckpointIsRemoved(t *testing.T) {
	fs := memdisk.New(1)
	d, flush := newDriverWithCheckpoints(t, fs)
	failedImage := func() (hasImage bool) {
		t.Helper()
		d.checkpointSchedule.lastCheckpointedStore = nil // make a new checkpoint due
		fs.FailSyncAfter(0)
		return flush()
	}
	if !failedImage() {
		t.Error("the last image is gone although it is of use")
	}
	m := d.Machine()
	body, err := proto.Marshal(&pb.CompactionRequest{Revision: 3})
	if err != nil {
		t.Fatal(err)
	}
	index, term := m.AppliedIndexAndTerm()
	if _, err := m.Apply([]state.Entry{
		{Index: index + 1, Term: term, Commands: []state.Command{{Kind: state.KindCompact, Body: body}}},
	}); err != nil {
		t.Fatal(err)
	}
	for !m.BackgroundWorkDone() {
		if _, err := m.BackgroundStep(1000, nil); err != nil {
			t.Fatal(err)
		}
	}
	if failedImage() {
		t.Error("the last image is useless, and still takes room")
	}
	if !flush() {
		t.Error("no image is written after the compaction")
	}
}
