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
	defaultMinCheckpointKeys = 64 << 10
	// A checkpoint is due once the number of changed rows reaches 1/checkpointChangedRowsDivisor of the number of
	// keys, or once a compaction has invalidated the last checkpoint. An idle member needs only
	// 1/retention.IdleFlushDivisor of those rows.
	checkpointChangedRowsDivisor = 4
	// After a checkpoint, a member waits checkpointCooldownFactor times as long as it took before writing the
	// next one.
	checkpointCooldownFactor = 20
)

// indexCheckpointSchedule decides when to write index checkpoints, which speed up the restart after a crash. It is
// owned by the flush goroutine.
type indexCheckpointSchedule struct {
	// checkpointedMachine is the state machine of the last checkpoint, or nil if a new checkpoint is due.
	// rowsWrittenAtCheckpoint and compactRevAtCheckpoint are its row counter and compaction revision at that
	// time. nextAllowedAt is the earliest time for the next checkpoint.
	checkpointedMachine                             *state.Machine
	rowsWrittenAtCheckpoint, compactRevAtCheckpoint int64
	nextAllowedAt                                   time.Time
	// wasOutOfSpace is set if the volume had no space for checkpoints at the last flush.
	wasOutOfSpace bool
	// wasRemovedForSnapshot is set if the last checkpoint was removed to make space for a snapshot, and that snapshot has
	// since been installed or discarded. Any goroutine may set it.
	wasRemovedForSnapshot atomic.Bool
}

// init records what is known about the checkpoint that the previous process left behind.
func (i *indexCheckpointSchedule) init(m *state.Machine) {
	if m.CheckpointAppliedIndex() > 0 {
		i.compactRevAtCheckpoint = m.KV().CompactRev()
	}
}

func (i *indexCheckpointSchedule) isDue(m *state.Machine, minKeys int, now time.Time, idle bool) bool {
	kv := m.KV()
	keys, changed := kv.KeyCount(), kv.RowsWritten()-i.rowsWrittenAtCheckpoint
	if idle {
		changed *= retention.IdleFlushDivisor
	}
	return keys >= minKeys && m.BackgroundWorkDone() && !now.Before(i.nextAllowedAt) &&
		(m != i.checkpointedMachine || kv.CompactRev() != i.compactRevAtCheckpoint || changed >= int64(keys/checkpointChangedRowsDivisor))
}

// maybeWriteIndexCheckpoint writes an index checkpoint if one is due and no request is waiting for the upcoming flush.
// A checkpoint is usable only if the engine has flushed everything that was applied when the checkpoint was
// completed, so the caller must call commit after the flush. If the volume has no space for checkpoints, the
// previous one is removed before the flush.
func (d *Driver) maybeWriteIndexCheckpoint(m *state.Machine) (commit func(flushed bool)) {
	begin := d.cfg.Runtime.Now()
	if d.checkpointSchedule.wasRemovedForSnapshot.Swap(false) {
		d.checkpointSchedule.checkpointedMachine = nil
	}
	spaceErr := d.cfg.Engines.RemoveCheckpointIfFull()
	if spaceErr != nil && !d.checkpointSchedule.wasOutOfSpace {
		d.logCheckpointFailure(spaceErr)
	}
	if d.checkpointSchedule.wasOutOfSpace = spaceErr != nil; d.checkpointSchedule.wasOutOfSpace {
		d.checkpointSchedule.checkpointedMachine = nil // a new checkpoint is due as soon as there is space
		return func(bool) {}
	}
	if d.logRetention.HasFlushWaiter() || !d.checkpointSchedule.isDue(m, d.cfg.MinKeysForIndexCheckpoint, begin, d.logRetention.IsIdle()) {
		return func(bool) {}
	}
	if !d.engineSwapMu.TryLock() { // a snapshot is being installed
		return func(bool) {}
	}
	checkpoint, current := d.cfg.Engines.NewCheckpoint(), d.stateMachine.Load()
	d.engineSwapMu.Unlock()
	if current != m {
		return func(bool) {}
	}
	changed, compactRev := m.KV().RowsWritten(), m.KV().CompactRev()
	var err error
	if compactRev != d.checkpointSchedule.compactRevAtCheckpoint { // the previous checkpoint is invalid, and the new one may need its space
		err = checkpoint.RemovePrevious()
	}
	if err == nil {
		pace.SignalLongTask()
		err = checkpoint.Write(m.WriteCheckpoint)
	}
	end := d.cfg.Runtime.Now()
	d.checkpointSchedule.nextAllowedAt = end.Add(checkpointCooldownFactor * end.Sub(begin))
	return func(flushed bool) {
		switch {
		case errors.Is(err, state.ErrKeyHistoryTooLarge): // retrying is pointless until a compaction removes the key
			d.checkpointSchedule.checkpointedMachine, d.checkpointSchedule.rowsWrittenAtCheckpoint, d.checkpointSchedule.compactRevAtCheckpoint = m, changed, compactRev
		case err != nil:
		case flushed:
			d.checkpointSchedule.checkpointedMachine, d.checkpointSchedule.rowsWrittenAtCheckpoint, d.checkpointSchedule.compactRevAtCheckpoint = m, changed, compactRev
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
