package driver

import (
	"runtime"
	"time"

	"metastore.io/metastore/server/sys/tick"
)

const (
	// defaultCompactionBatchRows is the default number of rows that a compaction removes in one step. Under
	// write load, several steps run before further entries are applied.
	defaultCompactionBatchRows = 512
	// compactionStepPause is the pause between compaction steps, which keeps them from monopolizing the apply
	// goroutine.
	compactionStepPause = time.Millisecond
)

// runRaftLoop is the raft goroutine, which owns the Raft group. Raft panics when it cannot read the WAL; such a
// panic stops the member like any other storage error. Any other panic is a bug and is propagated.
func (d *Driver) runRaftLoop() {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		err := d.raftGroup.Err()
		if err == nil {
			panic(p)
		}
		d.fail(err)
	}()
	if err := d.runFirstRaftStep(); err != nil {
		d.fail(err)
		return
	}
	ticker := time.NewTimer(tick.Until(d.cfg.TickInterval))
	defer ticker.Stop()
	for {
		ticked := false
		select {
		case <-d.ctx.Done():
			return
		case <-d.inbox.wakeCh:
			d.yieldForBatching()
		case <-ticker.C:
			ticker.Reset(tick.Until(d.cfg.TickInterval))
			ticked = true
		}
		if err := d.stepRaft(ticked); err != nil {
			d.fail(err)
			return
		}
	}
}

// yieldForBatching yields the CPU to other goroutines, which may be about to add requests. More requests then
// share a Raft entry, an fsync and a message, without a batching timer. It does not yield if exactly one
// proposal is pending, which suggests a single client with nothing to batch.
func (d *Driver) yieldForBatching() {
	if pending, _ := d.raftGroup.Proposals.PendingAndFailedCounts(); pending != 1 {
		runtime.Gosched()
	}
}

// runWALLoop is the WAL goroutine, which performs the queued appends.
func (d *Driver) runWALLoop() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.appendQueue.wakeCh:
			d.yieldForBatching()
		}
		if err := d.stepWAL(); err != nil {
			d.fail(err)
			return
		}
	}
}

// runApplyLoop is the apply goroutine, the only one that writes to the state machine.
func (d *Driver) runApplyLoop() {
	more := true // start with one step, in case a compaction was left unfinished before the restart
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		var step <-chan time.Time
		if more {
			pause.Reset(compactionStepPause)
			step = pause.C
		}
		select {
		case <-d.ctx.Done():
			return
		case <-d.applyQueue.wakeCh:
			d.yieldForBatching()
		case <-step:
		}
		var err error
		if more, err = d.stepApply(); err != nil {
			d.fail(err)
			return
		}
	}
}

// runFlushLoop is the flush goroutine. It flushes the engine when enough has been applied since the last flush.
func (d *Driver) runFlushLoop() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.logRetention.FlushWakeCh:
		}
		if err := d.stepFlush(); err != nil {
			d.fail(err)
			return
		}
	}
}

// runCompactionScanLoop is the scan goroutine. It performs the reads of a compaction, so that they do not block
// the apply goroutine.
func (d *Driver) runCompactionScanLoop() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.compactionScanQueue.wakeCh:
		}
		if err := d.stepCompactionScan(); err != nil {
			d.fail(err)
			return
		}
	}
}
