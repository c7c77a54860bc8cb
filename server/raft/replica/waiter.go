package replica

import (
	"time"

	"metastore.io/metastore/server/store/state"
)

// Reply is the outcome of a proposal.
type Reply struct {
	// Result is set when the proposal was a command and Err is nil.
	Result state.Result
	// Change is set when the proposal was a membership change and Err is nil.
	Change state.ChangeResult
	// Term and Index identify the proposal's entry.
	Term, Index uint64
	// Err is set if this member does not know the proposal to have been applied.
	Err error
}

// Receiver receives the reply to a proposal. Receive must not block.
type Receiver interface{ Receive(r Reply) }

// replyChan is the ReplyReceiver for callers that wait on a channel.
type replyChan chan Reply

// Receive implements ReplyReceiver.
func (c replyChan) Receive(r Reply) { c <- r }

// Waiter represents a pending proposal on the member that made it. It receives exactly one ProposalReply,
// unless it is abandoned first.
type Waiter struct {
	// Deadline is the client's deadline, which may be set before AddAsync; see
	// ProposalTracker.ExpiredWaiters.
	Deadline time.Time
	// StartedAt is when the request started. AddAsync sets it if it is zero.
	StartedAt time.Time

	command   state.Command
	change    *state.MemberChange
	proposals *Proposals
	// receiver receives the reply. finishAll sets it to nil if the waiter was abandoned.
	receiver Receiver
	reply    replyChan // returned by Done; nil for AddAsync
	// finished is set once the waiter has a reply or was abandoned. It is guarded by ProposalTracker.mu.
	finished bool
	// entry is the entry that contains the proposal, or nil if it has not been proposed yet. It is guarded by
	// ProposalTracker.mu.
	entry *pendingEntry
	// canceled is set if Cancel was called after the reply, and onCancel is the function passed to OnCancel.
	// Both are guarded by ProposalTracker.mu.
	canceled bool
	onCancel func()
}

// Done returns the channel that receives the reply to Add or AddChange.
func (w *Waiter) Done() <-chan Reply { return w.reply }

// Cancel abandons a proposal of AddAsync and delivers r to its receiver. If the receiver already has a reply,
// Cancel calls the function registered with OnCancel instead.
func (w *Waiter) Cancel(r Reply) {
	if receiver := w.proposals.abandon(w); receiver != nil {
		receiver.Receive(r)
		return
	}
	w.proposals.mu.Lock()
	w.canceled = true
	f := w.onCancel
	w.proposals.mu.Unlock()
	if f != nil {
		f()
	}
}

// OnCancel registers f to be called by Cancel, for a receiver that continues working after it has received
// its reply. If Cancel was already called, OnCancel calls f immediately.
func (w *Waiter) OnCancel(f func()) {
	w.proposals.mu.Lock()
	w.onCancel = f
	canceled := w.canceled
	w.proposals.mu.Unlock()
	if canceled {
		f()
	}
}
