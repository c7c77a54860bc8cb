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
	// defaultMinCheckpointKeys is the number of keys from which a running member writes index checkpoints. A
	// smaller index is rebuilt almost instantly.
	minImageKeys = 64 << 10
	// A checkpoint is due once the number of changed rows reaches 1/checkpointChangeDivisor of the number of
	// keys, or once a compaction has invalidated the last checkpoint. An idle member needs only
	// 1/retention.IdleFlushDivisor of those rows.
	imageShare = 4
	// After a checkpoint, a member waits checkpointCooldownFactor times as long as it took before writing the
	// next one.
	imageRest = 20
)

// checkpointSchedule decides when to write index checkpoints, which speed up the restart after a crash. It is
// owned by the flush goroutine.
type images struct {
	// machine is the state machine of the last checkpoint, or nil if a new checkpoint is due. changed and
	// compactRev are its change counter and compaction revision at that time. notBefore is the earliest time
	// for the next checkpoint.
	machine             *state.Machine
	changed, compactRev int64
	next                time.Time
	// noSpace is set if the volume had no space for checkpoints at the last flush.
	lacksRoom bool
	// removed is set if the last checkpoint was removed to make space for a snapshot, and that snapshot has
	// since been installed or discarded. Any goroutine may set it.
	isGone atomic.Bool
}

// init records what is known about the checkpoint that the previous process left behind.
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

// writeCheckpoint writes an index checkpoint if one is due and no request is waiting for the upcoming flush.
// A checkpoint is usable only if the engine has flushed everything that was applied when the checkpoint was
// completed, so the caller must call commit after the flush. If the volume has no space for checkpoints, the
// previous one is removed before the flush.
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
		h.images.machine = nil // a new checkpoint is due as soon as there is space
		return func(bool) {}
	}
	if h.retention.HasFlushWaiter() || !h.images.isDue(m, h.c.MinImageKeys, begin, h.retention.IsIdle()) {
		return func(bool) {}
	}
	if !h.adopting.TryLock() { // a snapshot is being installed
		return func(bool) {}
	}
	image, current := h.c.Engines.NewImage(), h.machine.Load()
	h.adopting.Unlock()
	if current != m {
		return func(bool) {}
	}
	changed, compactRev := m.KV().Changed(), m.KV().CompactRev()
	var err error
	if compactRev != h.images.compactRev { // the previous checkpoint is invalid, and the new one may need its space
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
		case errors.Is(err, state.ErrLongKey): // retrying is pointless until a compaction removes the key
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
	h.c.Logger.Info("failed to update the index checkpoint; a restart after a crash will take longer", "reason", reason)
}
