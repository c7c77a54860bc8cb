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
	// Term and Index belong to the proposal's entry.
	Term, Index uint64
	// Err is set when this member does not know that the proposal was applied.
	Err error
}

// Receiver gets the reply to a proposal. Receive must not block.
type Receiver interface{ Receive(r Reply) }

// replies is the receiver for callers that wait on a channel.
type replies chan Reply

// Receive implements Receiver.
func (c replies) Receive(r Reply) { c <- r }

// Waiter stands for one proposal on the member that made it. It gets exactly one
// Reply, unless Forget is called first.
type Waiter struct {
	// Deadline may be set before AddThen. It is when the client gives up, see Proposals.Late.
	Deadline time.Time
	// Since is when the request began. If it is zero, AddThen sets it.
	Since time.Time

	command   state.Command
	change    *state.MemberChange
	proposals *Proposals
	// receiver gets the reply. end sets it to nil if the waiter was forgotten.
	receiver Receiver
	reply    replies // see Done; nil after AddThen
	// over: there was a reply, or nobody waits any more. Guarded by Proposals.mu.
	over bool
	// entry is the entry that has the proposal; nil: none yet. Guarded by Proposals.mu.
	entry *pendingEntry
	// ended says that End was called after the reply. onEnd is the function given to OnEnd. Both
	// are guarded by Proposals.mu.
	ended bool
	onEnd func()
}

// Done returns the channel that receives the reply, after Add or AddChange.
func (w *Waiter) Done() <-chan Reply { return w.reply }

// End gives the receiver of AddThen a reply, unless it has one.
func (w *Waiter) End(r Reply) {
	if receiver := w.proposals.forget(w); receiver != nil {
		receiver.Receive(r)
		return
	}
	w.proposals.mu.Lock()
	w.ended = true
	f := w.onEnd
	w.proposals.mu.Unlock()
	if f != nil {
		f()
	}
}

// OnEnd is for a receiver that has got its reply, but does more before it answers in turn. End
// will call f. If End was called already, OnEnd calls f at once.
func (w *Waiter) OnEnd(f func()) {
	w.proposals.mu.Lock()
	w.onEnd = f
	ended := w.ended
	w.proposals.mu.Unlock()
	if ended {
		f()
	}
}
