package driver

import (
	"runtime"
	"time"
)

const (
	// defaultCompactionBatchRows is the number of rows that a compaction removes between two applies.
	defaultCompactionBatchRows = 512
	// compactionPause is the pause between compaction steps, which keeps them from monopolizing the apply
	// goroutine.
	compactionPause = time.Millisecond
	// scanCPUShare is the fraction of one CPU that the scan goroutine may use while entries are being
	// applied.
	scanCPUShare = 0.2
)

// runRaft is the raft goroutine, which owns the replica. Raft panics when it cannot read the WAL; such a
// panic stops the member like any other storage error. Any other panic is a bug and is propagated.
func (d *Driver) runRaft() {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		err := d.replica.Err()
		if err == nil {
			panic(p)
		}
		d.fail(err)
	}()
	if err := d.initialStep(); err != nil {
		d.fail(err)
		return
	}
	ticker := time.NewTicker(d.cfg.TickInterval)
	defer ticker.Stop()
	for {
		ticked := false
		select {
		case <-d.ctx.Done():
			return
		case <-d.inbox.wake:
			d.yieldForBatching()
		case <-ticker.C:
			ticked = true
		}
		if err := d.stepRaft(ticked); err != nil {
			d.fail(err)
			return
		}
	}
}

// yieldForBatching yields to other goroutines, which may be about to add requests. More requests then share
// an entry, an fsync and a message, without a batching timer. It does not yield if exactly one proposal is
// pending.
func (d *Driver) yieldForBatching() {
	if pending, _ := d.replica.Proposals.Counts(); pending != 1 {
		runtime.Gosched()
	}
}

// runWAL is the WAL goroutine, which performs the queued appends.
func (d *Driver) runWAL() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.appends.wake:
			d.yieldForBatching()
		}
		if err := d.stepWAL(); err != nil {
			d.fail(err)
			return
		}
	}
}

// runApply is the apply goroutine, the only one that writes to the state machine.
func (d *Driver) runApply() {
	more := true // the previous process may have left a compaction unfinished
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		var step <-chan time.Time
		if more {
			pause.Reset(compactionPause)
			step = pause.C
		}
		select {
		case <-d.ctx.Done():
			return
		case <-d.applies.wake:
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

// runFlush is the flush goroutine. It flushes the engine when enough has been applied since the last flush.
func (d *Driver) runFlush() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.retention.Wake:
		}
		if err := d.stepFlush(); err != nil {
			d.fail(err)
			return
		}
	}
}

// runScan is the scan goroutine. It performs the reads of a compaction, so that they do not block the apply
// goroutine.
func (d *Driver) runScan() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.scans.wake:
		}
		if err := d.stepScan(); err != nil {
			d.fail(err)
			return
		}
	}
}
