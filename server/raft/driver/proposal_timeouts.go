package driver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/replica"
)

// A proposal may end late by up to 1/overdueShare of the request timeout.
const overdueShare = 64

// overdue ends the proposals of ProposeThen that have waited for the request timeout, or whose deadline
// has passed. One timer is enough for all of them. It runs while there are any.
type overdue struct {
	mu    sync.Mutex
	timer *time.Timer
	// set: the timer runs. It is written with mu held.
	set atomic.Bool
}

// watchOverdue is called after each proposal.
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
	o.set.Store(false) // a proposal that is added after the next line starts the timer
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
