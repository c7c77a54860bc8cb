package driver

import (
	"errors"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// A running member writes images of its index if it has at least minImageKeys keys. With
	// fewer, a start takes no time.
	minImageKeys = 64 << 10
	// An image is written once the new rows are 1/imageShare as many as the keys, or once a
	// compaction has made the last image useless. For a quiet member, 1/retention.IdleFlushDivisor of these rows
	// is enough.
	imageShare = 4
	// After an image, a member writes none for imageRest times as long as that one took.
	imageRest = 20
)

// images decides when images of the index are written. They make the start after a crash
// quicker. It belongs to the upkeep goroutine.
type images struct {
	// machine is the state of which the last image was written; nil: another image is due. changed
	// and compactRev are the state's change counter and its compaction at that time. next is the
	// earliest time for another image.
	machine             *state.Machine
	changed, compactRev int64
	next                time.Time
	// lacksRoom: at the last flush, the volume had no room for images.
	lacksRoom bool
	// isGone: the last image was removed for a snapshot that is no longer beside the data in use.
	// Any goroutine may set it.
	isGone atomic.Bool
}

// init notes what is known of the image that the last process has left.
func (i *images) init(m *state.Machine) {
	if m.Imaged() > 0 {
		i.compactRev = m.KV().CompactRev()
	}
}

func (i *images) isDue(m *state.Machine, minKeys int, now time.Time, quiet bool) bool {
	kv := m.KV()
	keys, changed := kv.Keys(), kv.Changed()-i.changed
	if quiet {
		changed *= retention.IdleFlushDivisor
	}
	return keys >= minKeys && m.Settled() && !now.Before(i.next) &&
		(m != i.machine || kv.CompactRev() != i.compactRev || changed >= int64(keys/imageShare))
}

// writeImage writes an image of a state if one is due, and if no request waits for the flush that
// follows. A start can use the image only if the engine has all that had been applied at its end.
// So the caller calls use after the flush. If the volume has no room for images, the last one is
// removed before the flush.
func (h *Host) writeImage(m *state.Machine) (use func(flushed bool)) {
	begin := h.c.Runtime.Now()
	if h.images.isGone.Swap(false) {
		h.images.machine = nil
	}
	noRoom := h.c.Engines.MakeRoom()
	if noRoom != nil && !h.images.lacksRoom {
		h.noteNoImage(noRoom)
	}
	if h.images.lacksRoom = noRoom != nil; h.images.lacksRoom {
		h.images.machine = nil // another image is due once there is room
		return func(bool) {}
	}
	if h.retention.HasFlushWaiter() || !h.images.isDue(m, h.c.MinImageKeys, begin, h.retention.IsIdle()) {
		return func(bool) {}
	}
	if !h.adopting.TryLock() { // the state is being replaced
		return func(bool) {}
	}
	image, current := h.c.Engines.NewImage(), h.machine.Load()
	h.adopting.Unlock()
	if current != m {
		return func(bool) {}
	}
	changed, compactRev := m.KV().Changed(), m.KV().CompactRev()
	var err error
	if compactRev != h.images.compactRev { // the last image is useless, and may take the room of this one
		err = image.RemoveLast()
	}
	if err == nil {
		pace.Step()
		err = image.Write(m.WriteImage)
	}
	end := h.c.Runtime.Now()
	h.images.next = end.Add(imageRest * end.Sub(begin))
	return func(flushed bool) {
		switch {
		case errors.Is(err, state.ErrLongKey): // only a compaction helps
			h.images.machine, h.images.changed, h.images.compactRev = m, changed, compactRev
		case err != nil:
		case flushed:
			h.images.machine, h.images.changed, h.images.compactRev = m, changed, compactRev
			err = image.Use()
		default:
			err = image.Drop()
		}
		if err != nil {
			h.noteNoImage(err)
		}
	}
}

func (h *Host) noteNoImage(reason error) {
	h.c.Logger.Info("a start after a crash would take longer", "reason", reason)
}
