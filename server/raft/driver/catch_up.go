package driver

import (
	"sync/atomic"
	"time"
)

// catchUpState tracks whether this member may serve its state to clients. After a restart the state may lack
// writes that this member acknowledged earlier, because the engine holds an older state and it is unknown
// which of the last WAL entries are committed. The member is caught up once a linearizable read has
// succeeded, and stays so until it stops.
//
// That makes serving safe, but not yet useful: the leader has committed more while a long read waited. So the member
// counts as behind until a read succeeds within the request timeout, and again whenever it is sent a snapshot.
type catchUpState struct {
	// isBehind, readResultCh and readStartedAt are owned by the raft goroutine. readResultCh is nil unless a read is
	// pending.
	isBehind      bool
	readResultCh  <-chan error
	readStartedAt time.Time

	caughtUp atomic.Bool
	// caughtUpCh is closed when caughtUp is set.
	caughtUpCh chan struct{}
}

// IsCaughtUp reports whether this member has caught up with the cluster since it started, and so may serve
// its state to clients.
func (d *Driver) IsCaughtUp() bool { return d.catchUp.caughtUp.Load() }

// CaughtUp returns a channel that is closed once IsCaughtUp returns true.
func (d *Driver) CaughtUp() <-chan struct{} { return d.catchUp.caughtUpCh }

// HasReplayedWAL reports whether this member has applied every entry that it knew to be committed when it
// started. From then on, its view of the membership is as recent as it can get without a leader.
func (d *Driver) HasReplayedWAL() bool {
	applied, _ := d.stateMachine.Load().AppliedIndexAndTerm()
	return applied >= d.startupCommitIndex
}

// checkCaughtUp performs linearizable reads while this member is behind. The raft goroutine calls it at the end of every
// loop iteration.
func (d *Driver) checkCaughtUp() {
	c := &d.catchUp
	if !c.isBehind {
		return
	}
	if c.readResultCh == nil {
		read, err := d.raftGroup.Reads.Add()
		if err != nil {
			return // the driver is stopping
		}
		c.readResultCh = read
		c.readStartedAt = d.cfg.Runtime.Now()
		signalNonBlocking(d.inbox.wakeCh)
	}
	select {
	case err := <-c.readResultCh:
		if err != nil {
			return // the driver is stopping
		}
		if !c.caughtUp.Swap(true) {
			close(c.caughtUpCh)
		}
		c.readResultCh = nil
		c.isBehind = d.cfg.Runtime.Now().Sub(c.readStartedAt) > d.cfg.RequestTimeout
		if c.isBehind {
			signalNonBlocking(d.inbox.wakeCh)
		}
	default:
		// The read is still pending.
	}
}
