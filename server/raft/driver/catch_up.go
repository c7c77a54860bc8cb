package driver

import "sync/atomic"

// catchUpState tracks whether this member may serve its state to clients. After a restart the state may lack
// writes that this member acknowledged earlier, because the engine holds an older state and it is unknown
// which of the last WAL entries are committed. The member is caught up once a linearizable read has
// succeeded, and stays so until it stops.
type catchUpState struct {
	// firstReadResultCh receives the result of the first linearizable read after startup. It is nil until
	// that read starts, and is owned by the raft goroutine.
	firstReadResultCh <-chan error
	caughtUp          atomic.Bool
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

// checkCaughtUp starts the first linearizable read after startup, and marks the member as caught up once that
// read has succeeded. The raft goroutine calls it at the end of every loop iteration.
func (d *Driver) checkCaughtUp() {
	c := &d.catchUp
	if c.caughtUp.Load() {
		return
	}
	if c.firstReadResultCh == nil {
		read, err := d.raftGroup.Reads.Add()
		if err != nil {
			return // the driver is stopping
		}
		c.firstReadResultCh = read
		signalNonBlocking(d.inbox.wakeCh)
	}
	select {
	case err := <-c.firstReadResultCh:
		if err == nil {
			c.caughtUp.Store(true)
			close(c.caughtUpCh)
		}
	default:
		// The read is still pending.
	}
}
