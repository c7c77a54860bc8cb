package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Machine is the current state machine. Installing a snapshot replaces it.
func (h *Host) Machine() *state.Machine { return h.machine.Load() }

// Hub is the watch hub.
func (h *Host) Hub() *watch.Hub { return h.c.Hub }

// Status returns this member's view of the group.
func (h *Host) Status() replica.Status {
	s := h.replica.Status()
	m := h.machine.Load()
	s.Applied, _ = m.Applied()
	s.Committed = max(s.Committed, s.Applied)
	// Ask the state: the replica may not know of a snapshot that was just installed.
	s.Learner = m.IsLearner(h.c.ID)
	s.Pending, _ = h.replica.Proposals.Counts()
	return s
}

// LogEnd is the position of the last entry in this member's log. After a quorum is lost,
// the member whose log ends with the highest term, then index, has every committed entry
// that any remaining member has.
func (h *Host) LogEnd() (index, term uint64) {
	for {
		index = h.log.LastIndex()
		if term, err := h.log.Term(index); err == nil {
			return index, term
		} // the log was truncated or compacted between the two calls
	}
}

// Propose returns once a command is committed and applied here, with its result and the
// term of its entry.
func (h *Host) Propose(ctx context.Context, c state.Command) (state.Result, uint64, error) {
	w, err := h.replica.Proposals.Add(c)
	if err != nil {
		return state.Result{}, 0, err
	}
	r, err := h.await(ctx, w)
	return r.Result, r.Term, err
}

// ProposeThen is like Propose, but does not wait: the receiver gets the outcome. Call w.End to
// stop waiting, like ending the context of Propose. The caller has made w.
func (h *Host) ProposeThen(w *replica.Waiter, c state.Command, receiver replica.Receiver) error {
	if err := h.replica.Proposals.AddThen(w, c, receiver); err != nil {
		return err
	}
	signal(h.inbox.wake)
	h.watchOverdue()
	return nil
}

func (h *Host) await(ctx context.Context, w *replica.Waiter) (replica.Reply, error) {
	signal(h.inbox.wake)
	timeout := newTimer(h.c.RequestTimeout)
	defer freeTimer(timeout)
	select {
	case r := <-w.Done():
		return r, r.Err
	case <-ctx.Done():
		h.replica.Proposals.Forget(w)
		return replica.Reply{}, ctx.Err()
	case <-timeout.C:
		h.replica.Proposals.Forget(w)
		return replica.Reply{}, h.timeoutError()
	}
}

// timers are reused, since a new one for each request costs more.
var timers = sync.Pool{New: func() any {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}}

func newTimer(d time.Duration) *time.Timer {
	t := timers.Get().(*time.Timer)
	t.Reset(d)
	return t
}

// freeTimer stops a timer. Stopping also drops a tick that nobody received.
func freeTimer(t *time.Timer) {
	t.Stop()
	timers.Put(t)
}

// limit bounds a request that consists of several waits. It leaves the last wait the time to end
// by itself, since that one tells the reason.
func (h *Host) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, h.c.RequestTimeout+h.c.TickInterval/2)
}

func (h *Host) timeoutError() error {
	if h.replica.Status().Leader == 0 {
		return fmt.Errorf("%w: %w", replica.ErrTimeout, replica.ErrNoLeader)
	}
	return replica.ErrTimeout
}

// ReadBarrier returns once this member's state holds every write that any member
// acknowledged before the call. Reads after it are linearizable.
func (h *Host) ReadBarrier(ctx context.Context) error { return h.readBarrier(ctx, nil) }

// errLeaderChanged ends a read that is of use to the leader only.
var errLeaderChanged = errors.New("host: the leader has changed")

// readBarrier is ReadBarrier. It gives up with errLeaderChanged when changed is closed.
func (h *Host) readBarrier(ctx context.Context, changed <-chan struct{}) error {
	done, err := h.replica.Reads.Add()
	if err != nil {
		return err
	}
	select {
	case err := <-done: // at once: this member is the leader and the only voter
		return err
	default:
	}
	signal(h.inbox.wake)
	return h.awaitRead(ctx, done, changed)
}

// CanReadNow tells whether ReadBarrier would return at once, which is so when this member is
// the leader and the only voter.
func (h *Host) CanReadNow() bool { return h.replica.Reads.CanReadNow() }

// awaitApplied returns once this member has applied the entry at an index.
func (h *Host) awaitApplied(ctx context.Context, index uint64) error {
	done, err := h.replica.Reads.AddAt(index)
	if err != nil {
		return err
	}
	return h.awaitRead(ctx, done, nil)
}

func (h *Host) awaitRead(ctx context.Context, done <-chan error, changed <-chan struct{}) error {
	timeout := newTimer(h.c.RequestTimeout)
	defer freeTimer(timeout)
	select {
	case err := <-done:
		return err
	case <-changed:
		h.replica.Reads.Forget(done)
		return errLeaderChanged
	case <-ctx.Done():
		h.counters.failedReads.Add(1)
		h.replica.Reads.Forget(done)
		return ctx.Err()
	case <-timeout.C:
		h.counters.failedReads.Add(1)
		h.replica.Reads.Forget(done)
		return h.timeoutError()
	}
}
