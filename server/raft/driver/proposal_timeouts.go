package driver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
)

// proposalChecksPerTimeout is how many times per request timeout the asynchronous proposals are checked for
// expiry. A proposal may therefore time out late by up to one such interval.
const proposalChecksPerTimeout = 64

// proposalTimeoutTimer fails the proposals of ProposeAsync that have exceeded the request timeout or their own
// deadline. A single timer serves all of them, and runs only while any are pending.
type proposalTimeoutTimer struct {
	mu    sync.Mutex
	timer *time.Timer
	// isArmed is set while the timer is running. It is written with mu held.
	isArmed atomic.Bool
}

// armProposalTimer starts the timer that times out asynchronous proposals, unless it is already running. It
// is called after every asynchronous proposal.
func (d *Driver) armProposalTimer() {
	o := &d.proposalTimer
	if o.isArmed.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.isArmed.Load() {
		o.start(d.cfg.RequestTimeout/proposalChecksPerTimeout, d.expireProposals)
	}
}

func (o *proposalTimeoutTimer) start(after time.Duration, end func()) {
	o.isArmed.Store(true)
	if o.timer == nil {
		o.timer = time.AfterFunc(after, end)
	} else {
		o.timer.Reset(after)
	}
}

func (d *Driver) expireProposals() {
	o := &d.proposalTimer
	limit := d.cfg.RequestTimeout
	o.mu.Lock()
	// Clear the flag before scanning, so that a proposal that is added after the scan starts the timer again.
	o.isArmed.Store(false)
	now := time.Now()
	late, morePending := d.raftGroup.Proposals.ExpiredWaiters(now, limit)
	if morePending {
		o.start(limit/proposalChecksPerTimeout, d.expireProposals)
	}
	o.mu.Unlock()
	for _, w := range late {
		err := context.DeadlineExceeded
		if now.Sub(w.StartedAt) >= limit {
			err = d.timeoutError()
		}
		w.Cancel(raftgroup.ProposalReply{Err: err})
	}
}

func (o *proposalTimeoutTimer) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer != nil {
		o.timer.Stop()
	}
}
