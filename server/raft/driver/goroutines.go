package driver

import (
	"runtime"
	"time"
)

const (
	// defaultCompactionBatchRows is the number of rows that a compaction removes between two applies.
	compactRows = 512
	// compactionPause is the pause between compaction steps, which keeps them from monopolizing the apply
	// goroutine.
	compactPause = time.Millisecond
	// scanCPUShare is the fraction of one CPU that the scan goroutine may use while entries are being
	// applied.
	readShare = 0.2
)

// runRaft is the raft goroutine, which owns the replica. Raft panics when it cannot read the WAL; such a
// panic stops the member like any other storage error. Any other panic is a bug and is propagated.
func (h *Host) runRaft() {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		err := h.replica.Err()
		if err == nil {
			panic(p)
		}
		h.fail(err)
	}()
	if err := h.firstTurn(); err != nil {
		h.fail(err)
		return
	}
	ticker := time.NewTicker(h.c.TickInterval)
	defer ticker.Stop()
	for {
		ticked := false
		select {
		case <-h.ctx.Done():
			return
		case <-h.inbox.wake:
			h.gather()
		case <-ticker.C:
			ticked = true
		}
		if err := h.raftTurn(ticked); err != nil {
			h.fail(err)
			return
		}
	}
}

// yieldForBatching yields to other goroutines, which may be about to add requests. More requests then share
// an entry, an fsync and a message, without a batching timer. It does not yield if exactly one proposal is
// pending.
func (h *Host) gather() {
	if pending, _ := h.replica.Proposals.Counts(); pending != 1 {
		runtime.Gosched()
	}
}

// runWAL is the WAL goroutine, which performs the queued appends.
func (h *Host) runLog() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-h.appends.wake:
			h.gather()
		}
		if err := h.logTurn(); err != nil {
			h.fail(err)
			return
		}
	}
}

// runApply is the apply goroutine, the only one that writes to the state machine.
func (h *Host) runApply() {
	more := true // the previous process may have left a compaction unfinished
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		var step <-chan time.Time
		if more {
			pause.Reset(compactPause)
			step = pause.C
		}
		select {
		case <-h.ctx.Done():
			return
		case <-h.applies.wake:
			h.gather()
		case <-step:
		}
		var err error
		if more, err = h.applyTurn(); err != nil {
			h.fail(err)
			return
		}
	}
}

// runFlush is the flush goroutine. It flushes the engine when enough has been applied since the last flush.
func (h *Host) runUpkeep() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-h.retention.Wake:
		}
		if err := h.upkeepTurn(); err != nil {
			h.fail(err)
			return
		}
	}
}

// runScan is the scan goroutine. It performs the reads of a compaction, so that they do not block the apply
// goroutine.
func (h *Host) runRead() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-h.reads.wake:
		}
		if err := h.readTurn(); err != nil {
			h.fail(err)
			return
		}
	}
}
