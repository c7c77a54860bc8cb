package driver

import (
	"errors"
	"sync"

	"metastore.io/metastore/server/store/engine"
)

// diskSpaceReservations prevents an engine flush and an incoming snapshot from filling the volume together. The
// memory engine writes all its rows at once, both in a flush and at the end of a received snapshot, so
// whichever starts second needs free space for both. If there is not enough, a snapshot is rejected and the
// leader resends it later, whereas a flush is skipped until the snapshot is installed or removed.
type diskSpaceReservations struct {
	// checkFreeSpace is Config.CheckFreeSpace. If it is nil, free space is unlimited.
	checkFreeSpace func(bytes int64) error

	mu sync.Mutex
	// reservedFlushBytes is the estimated size of the running flush, or 0. reservedSnapshotBytes is the size
	// of the received snapshots that are stored, or about to be stored, next to the current engine.
	reservedFlushBytes, reservedSnapshotBytes int64
}

var errNoSpaceDuringFlush = errors.New("the volume has too little free space for a snapshot during an engine flush; " +
	"the leader will resend the snapshot")

// checkSpaceForSnapshot returns an error if the volume lacks the free space for the given number of snapshot
// bytes in addition to a running engine flush. The whole size of the flush is counted, because it is unknown
// how much of it is already written.
func (w *diskSpaceReservations) checkSpaceForSnapshot(bytes int64) error {
	w.mu.Lock()
	flush := w.reservedFlushBytes
	w.mu.Unlock()
	if w.checkFreeSpace == nil {
		return nil
	}
	err := w.checkFreeSpace(bytes + flush)
	if err != nil && flush > 0 {
		return errNoSpaceDuringFlush
	}
	return err
}

// reserveForSnapshot reserves space for a snapshot, and returns an error if the volume has too little. The caller
// must call releaseForSnapshot in either case.
func (w *diskSpaceReservations) reserveForSnapshot(bytes int64) error {
	w.mu.Lock()
	w.reservedSnapshotBytes += bytes
	w.mu.Unlock()
	return w.checkSpaceForSnapshot(bytes)
}

func (w *diskSpaceReservations) releaseForSnapshot(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reservedSnapshotBytes -= bytes
}

// tryReserveForFlush reserves disk space for an engine flush. It returns false if the flush does not fit in
// addition to the space that is reserved for received snapshots.
func (w *diskSpaceReservations) tryReserveForFlush(bytes int64) bool {
	w.mu.Lock()
	w.reservedFlushBytes = bytes
	snapshots := w.reservedSnapshotBytes
	w.mu.Unlock()
	if snapshots == 0 || w.checkFreeSpace == nil || w.checkFreeSpace(bytes+snapshots) == nil {
		return true
	}
	w.releaseForFlush()
	return false
}

func (w *diskSpaceReservations) releaseForFlush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reservedFlushBytes = 0
}

// diskSpaceReservingEngine wraps the engine that an incoming snapshot is written to, and fails when the volume
// runs low on space. The WAL is on the same volume, and a member that cannot write its WAL has to stop.
type diskSpaceReservingEngine struct {
	engine.Engine
	reservations *diskSpaceReservations
	// loadedBytes is the size of all rows so far, and uncheckedBytes of those since the last free space check.
	loadedBytes, uncheckedBytes int64
	// reservedBytes is the disk space that Flush has reserved, which the caller must release with
	// releaseSnapshotSpace.
	reservedBytes int64
}

const (
	// spaceCheckIntervalBytes is the number of bytes loaded between free space checks.
	spaceCheckIntervalBytes = 1 << 20
	// rowOverheadBytes is about what the memory engine writes per row, in addition to its key and value.
	rowOverheadBytes = 4
)

// BulkLoad implements engine.Engine. It loads the partitions sequentially.
func (e *diskSpaceReservingEngine) BulkLoad(s engine.Space, parts ...engine.LoadPartition) error {
	return e.Engine.BulkLoad(s, func(put func(key, value []byte) error) error {
		for _, rows := range parts {
			err := rows(func(key, value []byte) error {
				if err := e.checkSpaceForRow(int64(len(key) + len(value) + rowOverheadBytes)); err != nil {
					return err
				}
				return put(key, value)
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (e *diskSpaceReservingEngine) checkSpaceForRow(sizeBytes int64) error {
	e.loadedBytes += sizeBytes
	if e.uncheckedBytes += sizeBytes; e.uncheckedBytes < spaceCheckIntervalBytes {
		return nil
	}
	need := e.uncheckedBytes
	if e.InMemory() {
		need = e.loadedBytes // nothing is written to disk until the snapshot is complete
	}
	e.uncheckedBytes = 0
	return e.reservations.checkSpaceForSnapshot(need)
}

// Flush implements engine.Engine.
func (e *diskSpaceReservingEngine) Flush() error {
	if e.InMemory() {
		e.reservedBytes = e.loadedBytes
		if err := e.reservations.reserveForSnapshot(e.reservedBytes); err != nil {
			return err
		}
	}
	return e.Engine.Flush()
}

// releaseSnapshotSpace releases the reservation of a received snapshot that was installed or removed.
func (d *Driver) releaseSnapshotSpace(bytes int64) {
	d.spaceReservations.releaseForSnapshot(bytes)
	d.checkpointSchedule.checkpointDeletedForSnapshot.Store(true)
	signalNonBlocking(d.logRetention.FlushWakeCh) // retry a flush that may have been skipped for lack of space
}
