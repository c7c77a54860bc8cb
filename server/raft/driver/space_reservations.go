package driver

import (
	"errors"
	"sync"

	"metastore.io/metastore/server/store/engine"
)

// bigWrites keeps two large writes from filling the volume together. An engine that has its rows in
// memory writes all of them at once: in each flush, and at the end of a received snapshot. Whichever
// comes second needs room for both. Without it, the snapshot is refused, and the leader sends it
// again later. A flush is left out until the snapshot has replaced the old state, or is removed.
type bigWrites struct {
	// check is Config.CheckRoom; nil: there is always room.
	check func(bytes int64) error

	mu sync.Mutex
	// flush is about how much the flush under way writes, 0 if there is none. snapshots is the size
	// of the received snapshots that are beside the data in use, or about to be written there.
	flush, snapshots int64
}

var errFlushNeedsRoom = errors.New("the volume has no room for a snapshot while it is needed for a flush; the leader sends it again")

// checkSnapshot fails if the volume has no room for so many more bytes of a snapshot. It counts all
// of a flush that is under way, since it does not know how much of it is written already.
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

// beginSnapshot notes that a snapshot of this size is about to be written, if there is room.
// endSnapshot has to follow in any case.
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

// beginFlush notes that a flush is about to write so much. It returns false if there is no room for
// it before endSnapshot.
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

// arrivingEngine is the engine of a snapshot that is being received.
type arrivingEngine struct {
	engine.Engine
	h    *Host
	read *roomReader
	// bigBytes is what endSnapshot has to be told.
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

// endSnapshot notes that a received snapshot takes no room beside the data in use any more.
func (h *Host) endSnapshot(bytes int64) {
	h.bigWrites.endSnapshot(bytes)
	h.images.isGone.Store(true)
	signal(h.retention.Wake) // a flush may have been left out
}
