package driver

import "sync/atomic"

// cutOffDetector finds out that this member has no working connection to a leader. Raft's own view does not suffice: a
// follower keeps its leader for up to two election timeouts, and forever if it can receive but not send.
type cutOffDetector struct {
	// silentTicks is owned by the raft goroutine.
	silentTicks int
	isCutOff    atomic.Bool
}

// checkCutOff is called on every tick.
func (d *Driver) checkCutOff() {
	c := &d.cutOffDetector
	c.silentTicks++
	if peer := d.raftGroup.TakeContact(); peer != 0 && !d.transport.ConnectedSince(peer).IsZero() {
		c.silentTicks = 0
	}
	// A leader that has lost its quorum steps down by itself.
	isCutOff := c.silentTicks > d.cfg.ElectionTicks && !d.raftGroup.Status().IsLeader()
	if c.isCutOff.Swap(isCutOff) != isCutOff {
		d.leaderState.mu.Lock()
		defer d.leaderState.mu.Unlock()
		d.leaderState.notify()
	}
}
