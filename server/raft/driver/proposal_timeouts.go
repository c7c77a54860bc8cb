package driver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/replica"
)

// Asynchronous proposals are checked for timeouts timeoutChecks times per request timeout, so a proposal may
// time out late by that fraction.
const overdueShare = 64

// proposalTimer fails the proposals of ProposeAsync that have exceeded the request timeout or their own
// deadline. A single timer serves all of them, and runs only while any are pending.
type overdue struct {
	mu    sync.Mutex
	timer *time.Timer
	// armed is set while the timer is running. It is written with mu held.
	set atomic.Bool
}

// armProposalTimer starts the timer unless it is running. It is called after every asynchronous proposal.
func (h *Host) watchOverdue() {
	o := &h.overdue
	if o.set.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.set.Load() {
		o.start(h.c.RequestTimeout/overdueShare, h.endOverdue)
	}
}

func (o *overdue) start(after time.Duration, end func()) {
	o.set.Store(true)
	if o.timer == nil {
		o.timer = time.AfterFunc(after, end)
	} else {
		o.timer.Reset(after)
	}
}

func (h *Host) endOverdue() {
	o, limit := &h.overdue, h.c.RequestTimeout
	o.mu.Lock()
	o.set.Store(false) // a proposal that is added after the scan below rearms the timer
	now := time.Now()
	late, others := h.replica.Proposals.Late(now, limit)
	if others {
		o.start(limit/overdueShare, h.endOverdue)
	}
	o.mu.Unlock()
	for _, w := range late {
		err := context.DeadlineExceeded
		if now.Sub(w.Since) >= limit {
			err = h.timeoutError()
		}
		w.End(replica.Reply{Err: err})
	}
}

func (o *overdue) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer != nil {
		o.timer.Stop()
	}
}
