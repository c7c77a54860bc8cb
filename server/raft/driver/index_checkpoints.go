package driver

import (
	"errors"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// defaultMinCheckpointKeys is the minimum number of keys at which a running member writes index
	// checkpoints. A smaller key index is rebuilt almost instantly at startup.
	defaultMinCheckpointKeys = 64 << 10
	// A new index checkpoint (the on-disk copy of the key index) is written once the number of rows written
	// since the last one reaches the key count divided by checkpointChangedRowsDivisor, or after a
	// compaction: kube-apiserver's next compaction then ends before the checkpoint, and leaves it valid. An
	// idle member divides that threshold again by retention.IdleFlushDivisor.
	checkpointChangedRowsDivisor = 4
	// After writing an index checkpoint, a member waits checkpointCooldownFactor times the duration of that
	// write before it writes the next one.
	checkpointCooldownFactor = 20
)

// indexCheckpointSchedule decides when to write index checkpoints, which speed up the restart after a crash. It is
// owned by the flush goroutine.
type indexCheckpointSchedule struct {
	// lastCheckpointedStore is the store whose index was last checkpointed, or nil if a new checkpoint
	// is due.
	lastCheckpointedStore *mvcc.Store
	// rowsWrittenAtCheckpoint and compactRevAtCheckpoint are the store's count of written rows and its
	// compaction revision at the last checkpoint.
	rowsWrittenAtCheckpoint, compactRevAtCheckpoint int64
	// earliestNextCheckpointAt is the earliest time at which the next index checkpoint may be written.
	earliestNextCheckpointAt time.Time
	// wasOutOfSpace is true if the volume had no space for an index checkpoint at the last engine flush.
	wasOutOfSpace bool
	// checkpointDeletedForSnapshot is true if the index checkpoint was deleted to free disk space for an incoming
	// snapshot, so that the flush goroutine must write a new one. Any goroutine may set it, once that
	// snapshot has been installed or discarded.
	checkpointDeletedForSnapshot atomic.Bool
}

// init records the compaction revision of the index checkpoint that was loaded at startup, if there was one.
func (i *indexCheckpointSchedule) init(m *state.Machine) {
	if m.CheckpointAppliedIndex() > 0 {
		i.compactRevAtCheckpoint = m.KV().CompactRev()
	}
}

func (i *indexCheckpointSchedule) isDue(m *state.Machine, minKeys int, now time.Time, idle bool) bool {
	kv := m.KV()
	keys := kv.KeyCount()
	changed := kv.RowsWritten() - i.rowsWrittenAtCheckpoint
	if idle {
		changed *= retention.IdleFlushDivisor
	}
	mayCheckpoint := keys >= minKeys && m.BackgroundWorkDone() && !kv.IsRetired() &&
		!now.Before(i.earliestNextCheckpointAt)
	if !mayCheckpoint {
		return false
	}
	return kv != i.lastCheckpointedStore || kv.CompactRev() != i.compactRevAtCheckpoint ||
		changed >= int64(keys/checkpointChangedRowsDivisor)
}

// maybeWriteIndexCheckpoint is called before an engine flush, and writes an index checkpoint to a temporary
// file if one is due and apply is not waiting for the flush. The checkpoint is usable only once the engine
// has flushed everything that it covers, so the caller must call the returned commit function after the
// flush. If the volume is short of space, the previous checkpoint is removed instead.
func (d *Driver) maybeWriteIndexCheckpoint(m *state.Machine) (commit func(flushed bool)) {
	begin := d.cfg.Runtime.Now()
	if d.checkpointSchedule.checkpointDeletedForSnapshot.Swap(false) {
		d.checkpointSchedule.lastCheckpointedStore = nil
	}
	spaceErr := d.cfg.Engines.RemoveCheckpointIfDiskFull()
	if spaceErr != nil && !d.checkpointSchedule.wasOutOfSpace {
		d.logCheckpointFailure(spaceErr)
	}
	if d.checkpointSchedule.wasOutOfSpace = spaceErr != nil; d.checkpointSchedule.wasOutOfSpace {
		// Forget the removed index checkpoint, so that a new one is written once there is disk space.
		d.checkpointSchedule.lastCheckpointedStore = nil
		return func(bool) {}
	}
	if d.logRetention.HasFlushWaiter() || !d.checkpointSchedule.isDue(m, d.cfg.MinKeysForIndexCheckpoint, begin, d.logRetention.IsIdle()) {
		return func(bool) {}
	}
	if !d.engineSwapMu.TryLock() { // skip the index checkpoint while a snapshot is being installed
		return func(bool) {}
	}
	checkpoint := d.cfg.Engines.NewCheckpoint()
	current := d.stateMachine.Load()
	d.engineSwapMu.Unlock()
	if current != m {
		return func(bool) {}
	}
	kv := m.KV()
	changed := kv.RowsWritten()
	compactRev := kv.CompactRev()
	var err error
	// If a compaction may have invalidated the previous checkpoint, remove it first, because the new one may
	// need its space.
	if compactRev != d.checkpointSchedule.compactRevAtCheckpoint {
		err = checkpoint.RemovePrevious()
	}
	if err == nil {
		pace.SignalLongTask()
		err = checkpoint.Write(m.WriteCheckpoint)
	}
	end := d.cfg.Runtime.Now()
	d.checkpointSchedule.earliestNextCheckpointAt = end.Add(checkpointCooldownFactor * end.Sub(begin))
	return func(flushed bool) {
		switch {
		case errors.Is(err, state.ErrKeyHistoryTooLarge):
			// One key has too many revisions for a checkpoint. Treat the checkpoint as written, because a retry
			// is pointless until a compaction removes those revisions.
			s := &d.checkpointSchedule
			s.lastCheckpointedStore = kv
			s.rowsWrittenAtCheckpoint = changed
			s.compactRevAtCheckpoint = compactRev
		case err != nil:
		case flushed:
			s := &d.checkpointSchedule
			s.lastCheckpointedStore = kv
			s.rowsWrittenAtCheckpoint = changed
			s.compactRevAtCheckpoint = compactRev
			err = checkpoint.Commit()
		default:
			err = checkpoint.Discard()
		}
		if err != nil {
			d.logCheckpointFailure(err)
		}
	}
}

func (d *Driver) logCheckpointFailure(reason error) {
	d.cfg.Logger.Info("failed to update the index checkpoint; a restart after a crash will take longer", "reason", reason)
}
