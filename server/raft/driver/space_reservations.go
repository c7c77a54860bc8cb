package driver

import (
	"errors"
	"sync"

	"metastore.io/metastore/server/store/engine"
)

// spaceReservations prevents an engine flush and an incoming snapshot from filling the volume together. The
// memory engine writes all its rows at once, both in a flush and at the end of a received snapshot, so
// whichever starts second needs free space for both. If there is not enough, a snapshot is rejected and the
// leader resends it later, whereas a flush is skipped until the snapshot is installed or removed.
type spaceReservations struct {
	// check is Config.CheckFreeSpace. If it is nil, free space is unlimited.
	check func(bytes int64) error

	mu sync.Mutex
	// reservedFlushBytes is the estimated size of the running flush, or 0. reservedSnapshotBytes is the size
	// of the received snapshots that are stored, or about to be stored, next to the current engine.
	flushBytes, snapshotBytes int64
}

var errNoSpaceDuringFlush = errors.New("the volume has too little free space for a snapshot during an engine flush; " +
	"the leader will resend the snapshot")

// checkSnapshot returns an error if the volume lacks the free space for that many more bytes of a snapshot. A
// running flush counts in full, because it is unknown how much of it is already written.
func (w *spaceReservations) checkSnapshot(bytes int64) error {
	w.mu.Lock()
	flush := w.flushBytes
	w.mu.Unlock()
	if w.check == nil {
		return nil
	}
	err := w.check(bytes + flush)
	if err != nil && flush > 0 {
		return errNoSpaceDuringFlush
	}
	return err
}

// beginSnapshot reserves space for a snapshot, and returns an error if the volume has too little. The caller
// must call endSnapshot in either case.
func (w *spaceReservations) beginSnapshot(bytes int64) error {
	w.mu.Lock()
	w.snapshotBytes += bytes
	w.mu.Unlock()
	return w.checkSnapshot(bytes)
}

func (w *spaceReservations) endSnapshot(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.snapshotBytes -= bytes
}

// beginFlush reserves space for a flush. It returns false if the flush does not fit until a snapshot's
// reservation is released.
func (w *spaceReservations) beginFlush(bytes int64) bool {
	w.mu.Lock()
	w.flushBytes = bytes
	snapshots := w.snapshotBytes
	w.mu.Unlock()
	if snapshots == 0 || w.check == nil || w.check(bytes+snapshots) == nil {
		return true
	}
	w.endFlush()
	return false
}

func (w *spaceReservations) endFlush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flushBytes = 0
}

// snapshotEngine wraps the engine that an incoming snapshot is written to, and reserves space before flushing
// it.
type snapshotEngine struct {
	engine.Engine
	driver *Driver
	reader *spaceCheckingReader
	// reservedBytes must be passed to releaseSnapshotSpace.
	reservedBytes int64
}

// Flush implements engine.Engine.
func (e *snapshotEngine) Flush() error {
	if e.InMemory() {
		e.reservedBytes = e.reader.readBytes
		if err := e.driver.reservations.beginSnapshot(e.reservedBytes); err != nil {
			return err
		}
	}
	return e.Engine.Flush()
}

// releaseSnapshotSpace releases the reservation of a received snapshot that was installed or removed.
func (d *Driver) releaseSnapshotSpace(bytes int64) {
	d.reservations.endSnapshot(bytes)
	d.checkpoints.removed.Store(true)
	signal(d.retention.Wake) // a flush may have been skipped
}
