package call

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// Raft is the part of service.Backend that inline RPCs wait for.
type Raft interface {
	ProposeAsync(w *raftgroup.ProposalWaiter, c state.Command, receiver raftgroup.ReplyReceiver) error
	ReadBarrier(ctx context.Context) error
	CanReadNow() bool
}

// InlineProposer proposes the writes of one keyspace without blocking.
type InlineProposer struct {
	Raft Raft
	// BuildResponse converts the outcome of a proposal into the client's response.
	BuildResponse func(
		ctx context.Context, kind state.CommandKind, start time.Time, result state.CommandResult, err error,
	) (proto.Message, error)
}

// Propose proposes the command of an inline RPC, whose handler must return the resulting error. The client gets its
// response once the command is applied, possibly before the handler has returned.
func (p *InlineProposer) Propose(c *Unary, command state.Command) error {
	w := &pendingAsyncWrite{proposer: p, callInfo: c.unaryInfo, deferredCall: c.deferredCall, commandKind: command.Kind}
	w.proposalWaiter.StartedAt = c.StartTime
	w.proposalWaiter.Deadline = c.deferredCall.Deadline()
	if err := p.Raft.ProposeAsync(&w.proposalWaiter, command, w); err != nil {
		w.Receive(raftgroup.ProposalReply{Err: err})
	} else {
		// This is allowed only once per RPC. The only other caller is ReadBatcher, whose RPCs never propose a write.
		w.deferredCall.NotifyOnCancel(w)
	}
	return c.suspend(needsCommit)
}

// pendingAsyncWrite is the state of a write RPC that waits, without a goroutine, for its command to be
// committed and applied. The RPC's larger Unary goes back to unaryPool in the meantime.
type pendingAsyncWrite struct {
	proposer       *InlineProposer
	callInfo       unaryInfo
	deferredCall   *grpcserver.DeferredCall
	commandKind    state.CommandKind
	proposalWaiter raftgroup.ProposalWaiter
}

// OnCancel implements grpcserver.CancelListener.
func (w *pendingAsyncWrite) OnCancel() {
	w.proposalWaiter.Cancel(raftgroup.ProposalReply{Err: context.Canceled})
}

// Receive implements raftgroup.ReplyReceiver. It runs on the goroutine that applies Raft entries, which other
// RPCs wait for, so it leaves large responses and slow-request logging to another goroutine.
func (w *pendingAsyncWrite) Receive(r raftgroup.ProposalReply) {
	c := unaryPool.Get().(*Unary)
	// No memory is reserved here, because only small responses are sent from this goroutine.
	*c = Unary{unaryInfo: w.callInfo, inlineCallState: inlineCallState{deferredCall: w.deferredCall}}
	if hasSmallResponse(&r.CommandResult) && time.Since(c.StartTime) < c.Metadata.Method.SlowThreshold {
		c.deferredCall.Respond(c.finish(w.buildResponse(c, r.CommandResult, r.Err)))
		unaryPool.Put(c)
		return
	}
	result := r.CommandResult
	err := r.Err
	if !c.continueOnGoroutine(func() (any, error) { return w.buildResponse(c, result, err) }) {
		go func() { // the client has canceled the RPC, so only record the metrics and log the request
			_, failed := w.buildResponse(c, state.CommandResult{Err: result.Err}, err)
			_, _ = c.finish(nil, cmp.Or(failed, rpcerr.ToGRPC(context.Canceled)))
		}()
	}
}

func (w *pendingAsyncWrite) buildResponse(c *Unary, result state.CommandResult, err error) (any, error) {
	return w.proposer.BuildResponse(c, w.commandKind, c.StartTime, result, err)
}

func hasSmallResponse(r *state.CommandResult) bool {
	if r.DeferredReads != nil {
		return false
	}
	return r.Response == nil || codec.IsSmallResponse(r.Response)
}
