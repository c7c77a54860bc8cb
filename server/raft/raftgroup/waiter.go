package raftgroup

import (
	"time"

	"metastore.io/metastore/server/store/state"
)

// ProposalReply is the outcome of a proposal.
type ProposalReply struct {
	// CommandResult is set when the proposal was a command and Err is nil.
	CommandResult state.CommandResult
	// MemberChangeResult is set when the proposal was a membership change and Err is nil.
	MemberChangeResult state.MemberChangeResult
	// Term and Index identify the proposal's entry.
	Term, Index uint64
	// Err is set if the proposal failed or its outcome is unknown to this member.
	Err error
}

// ReplyReceiver receives the reply to a proposal. Receive must not block.
type ReplyReceiver interface{ Receive(r ProposalReply) }

// replyChan is the ReplyReceiver for callers that wait on a channel.
type replyChan chan ProposalReply

// Receive implements ReplyReceiver.
func (c replyChan) Receive(r ProposalReply) { c <- r }

// ProposalWaiter represents a pending proposal on the member that made it. It receives exactly one ProposalReply,
// unless it is abandoned first.
type ProposalWaiter struct {
	// Deadline is the client's deadline, after which ProposalTracker.ExpiredWaiters reports the proposal as
	// expired. It is optional, and must be set before AddAsync is called.
	Deadline time.Time
	// StartedAt is when the request started. AddAsync sets it if it is zero.
	StartedAt time.Time

	command      state.Command
	memberChange *state.MemberChange
	tracker      *ProposalTracker
	// receiver receives the reply. finishWaiters sets it to nil if the waiter was abandoned.
	receiver ReplyReceiver
	replyCh  replyChan // the channel that Done returns; nil if the proposal was queued with AddAsync
	// isFinished is set once the waiter has a reply or was abandoned. It is guarded by ProposalTracker.mu.
	isFinished bool
	// entry is the Raft entry that contains the proposal, or nil while the proposal is still queued. It is
	// guarded by ProposalTracker.mu.
	entry *pendingEntry
	// canceledAfterReply is set if Cancel was called after the reply, and onCancel is the function passed to OnCancel.
	// Both are guarded by ProposalTracker.mu.
	canceledAfterReply bool
	onCancel           func()
}

// Done returns the channel that receives the reply to Add or AddMemberChange.
func (w *ProposalWaiter) Done() <-chan ProposalReply { return w.replyCh }

// Cancel abandons a proposal that was queued with AddAsync, and delivers r to its receiver as the reply. If
// the receiver already has a reply, Cancel calls the function registered with OnCancel instead.
func (w *ProposalWaiter) Cancel(r ProposalReply) {
	if receiver := w.tracker.abandon(w); receiver != nil {
		receiver.Receive(r)
		return
	}
	w.tracker.mu.Lock()
	w.canceledAfterReply = true
	f := w.onCancel
	w.tracker.mu.Unlock()
	if f != nil {
		f()
	}
}

// OnCancel registers f to be called if Cancel is called after the proposal's reply was delivered. This lets a
// receiver stop follow-up work, such as a retry. If that has already happened, OnCancel calls f immediately.
func (w *ProposalWaiter) OnCancel(f func()) {
	w.tracker.mu.Lock()
	w.onCancel = f
	canceled := w.canceledAfterReply
	w.tracker.mu.Unlock()
	if canceled {
		f()
	}
}
