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
type bigWrites struct {
	// check is Config.CheckFreeSpace. If it is nil, free space is unlimited.
	check func(bytes int64) error

	mu sync.Mutex
	// flushBytes is the estimated size of the running flush, or 0. snapshotBytes is the size of the received
	// snapshots that are stored, or about to be stored, next to the current engine.
	flush, snapshots int64
}

var errFlushNeedsRoom = errors.New("the volume has too little free space for a snapshot during an engine flush; " +
	"the leader will resend the snapshot")

// checkSnapshot returns an error if the volume lacks the free space for that many more bytes of a snapshot. A
// running flush counts in full, because it is unknown how much of it is already written.
func (w *bigWrites) checkSnapshot(bytes int64) error {
	w.mu.Lock()
	flush := w.flush
	w.mu.Unlock()
	if w.check == nil {
		return nil
	}
	err := w.check(bytes + flush)
	if err != nil && flush > 0 {
		return errFlushNeedsRoom
	}
	return err
}

// beginSnapshot reserves space for a snapshot, and returns an error if the volume has too little. The caller
// must call endSnapshot in either case.
func (w *bigWrites) beginSnapshot(bytes int64) error {
	w.mu.Lock()
	w.snapshots += bytes
	w.mu.Unlock()
	return w.checkSnapshot(bytes)
}

func (w *bigWrites) endSnapshot(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.snapshots -= bytes
}

// beginFlush reserves space for a flush. It returns false if the flush does not fit until a snapshot's
// reservation is released.
func (w *bigWrites) beginFlush(bytes int64) bool {
	w.mu.Lock()
	w.flush = bytes
	snapshots := w.snapshots
	w.mu.Unlock()
	if snapshots == 0 || w.check == nil || w.check(bytes+snapshots) == nil {
		return true
	}
	w.endFlush()
	return false
}

func (w *bigWrites) endFlush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flush = 0
}

// snapshotEngine wraps the engine that an incoming snapshot is written to, and reserves space before flushing
// it.
type arrivingEngine struct {
	engine.Engine
	h    *Host
	read *roomReader
	// reservedBytes must be passed to releaseSnapshotSpace.
	bigBytes int64
}

// Flush implements engine.Engine.
func (e *arrivingEngine) Flush() error {
	if e.InMemory() {
		e.bigBytes = e.read.read
		if err := e.h.bigWrites.beginSnapshot(e.bigBytes); err != nil {
			return err
		}
	}
	return e.Engine.Flush()
}

// releaseSnapshotSpace releases the reservation of a received snapshot that was installed or removed.
func (h *Host) endSnapshot(bytes int64) {
	h.bigWrites.endSnapshot(bytes)
	h.images.isGone.Store(true)
	signal(h.retention.Wake) // a flush may have been skipped
}
