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

// Machine returns the current state machine. Installing a snapshot replaces it.
func (h *Host) Machine() *state.Machine { return h.machine.Load() }

// Hub returns the watch hub of the default keyspace.
func (h *Host) Hub() *watch.Hub { return h.c.Hub }

// Status returns this member's view of the group.
func (h *Host) Status() replica.Status {
	s := h.replica.Status()
	m := h.machine.Load()
	s.Applied, _ = m.Applied()
	s.Committed = max(s.Committed, s.Applied)
	// Use the state machine, because the replica may not know of a snapshot that was just installed.
	s.Learner = m.IsLearner(h.c.ID)
	s.Pending, _ = h.replica.Proposals.Counts()
	return s
}

// LastLogPosition returns the index and term of the last entry in this member's Raft log. After quorum loss,
// the member with the highest term, then index, has every committed entry that any surviving member has.
func (h *Host) LogEnd() (index, term uint64) {
	for {
		index = h.log.LastIndex()
		if term, err := h.log.Term(index); err == nil {
			return index, term
		} // the log was truncated or compacted between the two calls
	}
}

// Propose proposes a command and waits until this member has applied it. It returns the result and the term
// of the entry.
func (h *Host) Propose(ctx context.Context, c state.Command) (state.Result, uint64, error) {
	w, err := h.replica.Proposals.Add(c)
	if err != nil {
		return state.Result{}, 0, err
	}
	r, err := h.await(ctx, w)
	return r.Result, r.Term, err
}

// ProposeAsync is like Propose, but returns immediately and delivers the outcome to receiver. The caller
// allocates w, and can call w.Cancel to stop waiting, which corresponds to canceling the context of Propose.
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

// timerPool avoids allocating a timer for every request.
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

// releaseTimer stops a timer, which also discards an unreceived tick, and returns it to the pool.
func freeTimer(t *time.Timer) {
	t.Stop()
	timers.Put(t)
}

// withRequestTimeout bounds a request that waits several times. The deadline is slightly later than the
// request timeout, so that an inner wait times out first and returns its more specific error.
func (h *Host) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, h.c.RequestTimeout+h.c.TickInterval/2)
}

func (h *Host) timeoutError() error {
	if h.replica.Status().Leader == 0 {
		return fmt.Errorf("%w: %w", replica.ErrTimeout, replica.ErrNoLeader)
	}
	return replica.ErrTimeout
}

// ReadBarrier returns once this member has applied every write that any member acknowledged before the call.
// Reads that follow it are linearizable.
func (h *Host) ReadBarrier(ctx context.Context) error { return h.readBarrier(ctx, nil) }

// errLeaderChanged aborts a linearizable read that is only useful to the leader.
var errLeaderChanged = errors.New("driver: the leader changed")

// readBarrier implements ReadBarrier. It returns errLeaderChanged when changed is closed.
func (h *Host) readBarrier(ctx context.Context, changed <-chan struct{}) error {
	done, err := h.replica.Reads.Add()
	if err != nil {
		return err
	}
	select {
	case err := <-done: // fast path: this member is the leader and the only voter
		return err
	default:
	}
	signal(h.inbox.wake)
	return h.awaitRead(ctx, done, changed)
}

// CanReadNow reports whether ReadBarrier would return immediately, which is the case when this member is the
// leader and the only voter.
func (h *Host) CanReadNow() bool { return h.replica.Reads.CanReadNow() }

// awaitApplied returns once this member has applied the entry at index.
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
