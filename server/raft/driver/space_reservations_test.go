package driver

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// observedFlush opens engines that call the hook flushing before each flush.
type observedFlush struct {
	memory.Opener
	flushing *func()
}

func (o observedFlush) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	return &observedFlushEngine{e, o.flushing}, err
}

type observedFlushEngine struct {
	engine.Engine
	flushing *func()
}

func (e *observedFlushEngine) Flush() error {
	(*e.flushing)()
	return e.Engine.Flush()
}

// A flush and an incoming snapshot never count on the same free space. The snapshot is rejected while a flush
// needs the space. A flush is skipped until the snapshot is installed or removed, and apply does not wait for
// it.
func TestFlushAndSnapshotReserveSpace(t *testing.T) {
	fs, flushing := memdisk.New(1), func() {}
	d := newDriverWithEngine(t, observedFlush{memory.Opener{FS: fs}, &flushing}, fs, 1, 1)
	d.cfg.FlushAfterEntries = 1000 // high enough that no flush becomes due
	d.Start(&noPeers{}, nil)
	for range 20 {
		if r, _, err := d.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	// Flush once, so that the driver knows the size of a flush.
	if err := d.flushAndTruncateLog(); err != nil {
		t.Fatal(err)
	}

	const snapshotBytes = 1000
	free := snapshotBytes + d.Machine().FlushCostBytes()/2
	d.spaceReservations.checkFreeSpace = func(bytes int64) error {
		if bytes > free {
			return errors.New("full")
		}
		return nil
	}
	flushes := 0
	flushing = func() {
		flushes++
		if err := d.spaceReservations.checkSpaceForSnapshot(snapshotBytes); !errors.Is(err, errNoSpaceDuringFlush) {
			t.Errorf("a snapshot during a flush: %v", err)
		}
	}
	d.logRetention.Limits.MaxUnflushedBytes = -1 // always exceeded, so that every flush has a waiter
	flush := func(when string, want int) {
		t.Helper()
		flushes = 0
		waiting := d.logRetention.FlushWaitChannel()
		if err := d.flushAndTruncateLog(); err != nil || flushes != want {
			t.Errorf("%d flushes %s, want %d: %v", flushes, when, want, err)
		}
		select {
		case <-waiting:
		default:
			t.Errorf("applying waits for a flush %s", when)
		}
	}
	flush("without a snapshot", 1)

	imp, err := d.cfg.Engines.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = imp.Discard() }() // nothing needs to be persisted, so the error is ignored
	countFlush := func() { flushes++ }
	// This hook runs at the import's final flush, which writes the whole snapshot.
	flushing = func() {
		flushing = countFlush
		flush("while the snapshot is stored", 0)
	}
	arriving := diskSpaceReservingEngine{Engine: imp.Engine, reservations: &d.spaceReservations, loadedBytes: snapshotBytes}
	if err := arriving.Flush(); err != nil {
		t.Fatal(err)
	}
	free -= snapshotBytes
	flush("beside the stored snapshot", 0)

	tryReceiveSignal(d.logRetention.FlushWakeCh)
	free += snapshotBytes
	d.releaseSnapshotSpace(arriving.reservedBytes)
	if !tryReceiveSignal(d.logRetention.FlushWakeCh) {
		t.Error("the end of the snapshot does not wake the flush that was left out")
	}
	flush("after the snapshot", 1)
}

// A snapshot's reservation is released once the snapshot is installed or ignored by Raft.
func TestSnapshotReservationIsReleased(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1)
	checks := make(chan int64, 100)
	d.spaceReservations.checkFreeSpace = func(bytes int64) error {
		checks <- bytes
		return nil
	}
	d.Start(&noPeers{}, nil)
	defer d.Close()
	for _, which := range []string{"installed", "outdated"} {
		receiveSnapshot(t, d)
		// The member is the only voter, so this succeeds as long as it is running.
		if err := d.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err, d.Err())
		}
		if bytes := <-checks; bytes == 0 {
			t.Errorf("the size of the %s snapshot is not known", which)
		}
		d.spaceReservations.mu.Lock()
		if left := d.spaceReservations.reservedSnapshotBytes; left != 0 {
			t.Errorf("%d bytes are reserved after the %s snapshot", left, which)
		}
		d.spaceReservations.mu.Unlock()
	}
}
