package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Machine returns the current state machine. Installing a snapshot replaces it.
func (d *Driver) Machine() *state.Machine { return d.stateMachine.Load() }

// Hub returns the watch hub of the default keyspace.
func (d *Driver) Hub() *watch.Hub { return d.cfg.WatchHub }

// Status returns this member's view of the group.
func (d *Driver) Status() raftgroup.Status {
	s := d.raftGroup.Status()
	m := d.stateMachine.Load()
	s.AppliedIndex, _ = m.AppliedIndexAndTerm()
	s.CommitIndex = max(s.CommitIndex, s.AppliedIndex)
	// Read the learner role from the state machine, because the Raft group's status may predate a snapshot that
	// was just installed.
	s.IsLearner = m.IsLearner(d.cfg.ID)
	s.IsLeaderless = d.isLeaderless.Load()
	s.ServingState = d.servingMonitor.load()
	if s.LeaderID == 0 && s.ServingState == raftgroup.Serving {
		s.ServingState = raftgroup.ServingSoon // the raft goroutine has yet to publish that
	}
	s.PendingProposalCount, _ = d.raftGroup.Proposals.PendingAndFailedCounts()
	return s
}

// LastLogPosition returns the index and term of the last entry in this member's Raft log. It is used to pick
// a survivor after quorum loss: the member with the highest term, and then the highest index, has every
// committed entry that any surviving member has.
func (d *Driver) LastLogPosition() (index, term uint64) {
	for {
		index = d.groupLog.LastIndex()
		if term, err := d.groupLog.Term(index); err == nil {
			return index, term
		}
		// The log was truncated or compacted between LastIndex and Term, so try again.
	}
}

// Propose proposes a command and waits until this member has applied it. It returns the result and the term
// of the entry. A command above the cluster's feature level fails with state.ErrFeatureLevelTooLow.
func (d *Driver) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	w, err := d.raftGroup.Proposals.Add(c)
	if errors.Is(err, state.ErrFeatureLevelTooLow) {
		// This member may not have applied the latest feature level yet, which the first group stores.
		if err = d.cfg.Groups.FirstDriver().ReadBarrier(ctx); err == nil {
			w, err = d.raftGroup.Proposals.Add(c)
		}
	}
	if err != nil {
		return state.CommandResult{}, 0, err
	}
	r, err := d.awaitProposal(ctx, w)
	return r.CommandResult, r.Term, err
}

// ProposeAsync is like Propose, but returns immediately and delivers the outcome to receiver. The caller
// allocates w, and can call w.Cancel to stop waiting, which corresponds to canceling the context of Propose.
// Unlike Propose, it does not catch up before it refuses a command above the feature level that this member knows.
func (d *Driver) ProposeAsync(w *raftgroup.ProposalWaiter, c state.Command, receiver raftgroup.ReplyReceiver) error {
	if err := d.raftGroup.Proposals.AddAsync(w, c, receiver); err != nil {
		return err
	}
	signalNonBlocking(d.inbox.wakeCh)
	d.armProposalTimer()
	return nil
}

func (d *Driver) awaitProposal(ctx context.Context, w *raftgroup.ProposalWaiter) (raftgroup.ProposalReply, error) {
	signalNonBlocking(d.inbox.wakeCh)
	timeout := acquireTimer(d.cfg.RequestTimeout)
	defer releaseTimer(timeout)
	select {
	case r := <-w.Done():
		return r, r.Err
	case <-ctx.Done():
		d.raftGroup.Proposals.Abandon(w)
		return raftgroup.ProposalReply{}, ctx.Err()
	case <-timeout.C:
		d.raftGroup.Proposals.Abandon(w)
		return raftgroup.ProposalReply{}, d.timeoutError()
	}
}

// timerPool avoids allocating a timer for every request.
var timerPool = sync.Pool{New: func() any {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}}

func acquireTimer(d time.Duration) *time.Timer {
	t := timerPool.Get().(*time.Timer)
	t.Reset(d)
	return t
}

// releaseTimer stops a timer and returns it to timerPool. Stopping also discards an expiry that was not
// received, so the next user does not see it.
func releaseTimer(t *time.Timer) {
	t.Stop()
	timerPool.Put(t)
}

// withRequestTimeout returns a context with an overall deadline for a request that consists of several waits.
// The deadline is slightly later than the request timeout, so that a single wait times out first and returns
// its more specific error.
func (d *Driver) withRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d.cfg.RequestTimeout+d.cfg.TickInterval/2)
}

func (d *Driver) timeoutError() error {
	if d.raftGroup.Status().LeaderID == 0 {
		return fmt.Errorf("%w: %w", raftgroup.ErrTimeout, raftgroup.ErrNoLeader)
	}
	return raftgroup.ErrTimeout
}

// ReadBarrier returns once this member has applied every write that any member acknowledged before the call.
// Reads that follow it are linearizable.
func (d *Driver) ReadBarrier(ctx context.Context) error { return d.readBarrier(ctx, nil) }

// errLeaderChanged means that a linearizable read was abandoned because the leader changed, and the caller
// needed the read only while this member was the leader.
var errLeaderChanged = errors.New("driver: the leader changed")

// readBarrier implements ReadBarrier. If the channel changed is closed first, it stops waiting and returns
// errLeaderChanged.
func (d *Driver) readBarrier(ctx context.Context, changed <-chan struct{}) error {
	done, err := d.raftGroup.Reads.Add()
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		// Fast path: the read is ready immediately if this member is the leader and the only voter.
		return err
	default:
	}
	signalNonBlocking(d.inbox.wakeCh)
	return d.awaitReadResult(ctx, done, changed)
}

// CanReadNow reports whether ReadBarrier would return immediately, which is the case when this member is the
// leader and the only voter.
func (d *Driver) CanReadNow() bool { return d.raftGroup.Reads.CanReadNow() }

// awaitApplied returns once this member has applied the entry at index.
func (d *Driver) awaitApplied(ctx context.Context, index uint64) error {
	done, err := d.raftGroup.Reads.WaitApplied(index)
	if err != nil {
		return err
	}
	return d.awaitReadResult(ctx, done, nil)
}

func (d *Driver) awaitReadResult(ctx context.Context, done <-chan error, changed <-chan struct{}) error {
	timeout := acquireTimer(d.cfg.RequestTimeout)
	defer releaseTimer(timeout)
	select {
	case err := <-done:
		return err
	case <-changed:
		d.raftGroup.Reads.Abandon(done)
		return errLeaderChanged
	case <-ctx.Done():
		d.counters.failedReadCount.Add(1)
		d.raftGroup.Reads.Abandon(done)
		return ctx.Err()
	case <-timeout.C:
		d.counters.failedReadCount.Add(1)
		d.raftGroup.Reads.Abandon(done)
		return d.timeoutError()
	}
}
