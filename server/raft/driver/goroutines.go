package driver

import (
	"runtime"
	"time"
)

const (
	// compactRows is how many rows a compaction removes between two applies.
	compactRows = 512
	// compactPause is the pause between two steps of a compaction, so that they do not
	// take all of the apply goroutine's time.
	compactPause = time.Millisecond
	// readShare is how much of one core the read goroutine takes while others are served.
	readShare = 0.2
)

// runRaft owns the replica. Raft panics when it cannot read the log; this stops the
// member like any other error. Any other panic is a defect and goes on.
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

// gather lets other goroutines run first, since they may be about to add requests. More
// requests then share an entry, a sync and a message, without waiting for a timer. A
// single request need not wait for others.
func (h *Host) gather() {
	if pending, _ := h.replica.Proposals.Counts(); pending != 1 {
		runtime.Gosched()
	}
}

// runLog owns the log while appends wait for it.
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

// runApply is the only goroutine that writes to the state machine.
func (h *Host) runApply() {
	more := true // the last run may have left a compaction unfinished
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

// runUpkeep flushes the engine when enough has been applied since the last time.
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

// runRead reads for runApply, which others wait for.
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
