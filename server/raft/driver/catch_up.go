package driver

import "sync/atomic"

// freshness tells whether clients may see this member's state. After a start the state
// may lack writes that this member had acknowledged before: the engine holds an older
// state, and it is not known which of the last log entries are committed. The state is
// current once a linearizable read has succeeded, and stays so until the member stops.
type freshness struct {
	// read is that first read; nil: not begun. It belongs to the raft goroutine.
	read      <-chan error
	isCurrent atomic.Bool
	// reached is closed when isCurrent is set.
	reached chan struct{}
}

// Current tells whether clients may see the state.
func (h *Host) Current() bool { return h.current.isCurrent.Load() }

// BecomesCurrent returns a channel that is closed once Current returns true.
func (h *Host) BecomesCurrent() <-chan struct{} { return h.current.reached }

// Replayed tells whether the state has all that this member knew to be committed when it started.
// Without a leader, that is the best that it can say about the other members.
func (h *Host) Replayed() bool {
	applied, _ := h.machine.Load().Applied()
	return applied >= h.committed
}

// noteCurrent begins the first read, and notes its success. It is called at the end of
// each turn of raft.
func (h *Host) noteCurrent() {
	c := &h.current
	if c.isCurrent.Load() {
		return
	}
	if c.read == nil {
		read, err := h.replica.Reads.Add()
		if err != nil {
			return // the host stops
		}
		c.read = read
		signal(h.inbox.wake)
	}
	select {
	case err := <-c.read:
		if err == nil {
			c.isCurrent.Store(true)
			close(c.reached)
		}
	default: // not yet
	}
}
