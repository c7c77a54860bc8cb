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
const timeoutChecks = 64

// proposalTimer fails the proposals of ProposeAsync that have exceeded the request timeout or their own
// deadline. A single timer serves all of them, and runs only while any are pending.
type proposalTimer struct {
	mu    sync.Mutex
	timer *time.Timer
	// armed is set while the timer is running. It is written with mu held.
	armed atomic.Bool
}

// armProposalTimer starts the timer unless it is running. It is called after every asynchronous proposal.
func (d *Driver) armProposalTimer() {
	o := &d.proposalTimer
	if o.armed.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.armed.Load() {
		o.start(d.cfg.RequestTimeout/timeoutChecks, d.expireProposals)
	}
}

func (o *proposalTimer) start(after time.Duration, end func()) {
	o.armed.Store(true)
	if o.timer == nil {
		o.timer = time.AfterFunc(after, end)
	} else {
		o.timer.Reset(after)
	}
}

func (d *Driver) expireProposals() {
	o, limit := &d.proposalTimer, d.cfg.RequestTimeout
	o.mu.Lock()
	o.armed.Store(false) // a proposal that is added after the scan below rearms the timer
	now := time.Now()
	late, morePending := d.replica.Proposals.Expired(now, limit)
	if morePending {
		o.start(limit/timeoutChecks, d.expireProposals)
	}
	o.mu.Unlock()
	for _, w := range late {
		err := context.DeadlineExceeded
		if now.Sub(w.StartedAt) >= limit {
			err = d.timeoutError()
		}
		w.Cancel(replica.Reply{Err: err})
	}
}

func (o *proposalTimer) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer != nil {
		o.timer.Stop()
	}
}
