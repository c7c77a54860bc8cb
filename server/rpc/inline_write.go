package rpc

import (
	"cmp"
	"context"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// pendingAsyncWrite is the state of a write RPC that waits, without a goroutine, for its command to be
// committed and applied. The RPC's larger unaryCall goes back to unaryCallPool in the meantime.
type pendingAsyncWrite struct {
	callInfo       unaryCallInfo
	deferredCall   *grpcserver.DeferredCall
	commandKind    state.CommandKind
	proposalWaiter raftgroup.ProposalWaiter
}

// proposeWriteAsync proposes the RPC's command without waiting for the result; pendingAsyncWrite.Receive
// sends the response. The caller must not use c afterwards.
func (c *unaryCall) proposeWriteAsync() {
	w := &pendingAsyncWrite{callInfo: c.unaryCallInfo, deferredCall: c.deferredCall, commandKind: c.commandKind}
	w.proposalWaiter.StartedAt, w.proposalWaiter.Deadline = c.startTime, c.deferredCall.Deadline()
	err := c.server.backend.ProposeAsync(&w.proposalWaiter,
		state.Command{Kind: c.commandKind, Caller: c.callerIdentity, Body: c.encodedRequest}, w)
	unaryCallPool.Put(c)
	if err != nil {
		w.Receive(raftgroup.ProposalReply{Err: err})
		return
	}
	w.deferredCall.NotifyOnCancel(w)
}

// OnCancel implements grpcserver.CancelListener.
func (w *pendingAsyncWrite) OnCancel() {
	w.proposalWaiter.Cancel(raftgroup.ProposalReply{Err: context.Canceled})
}

// Receive implements raftgroup.ReplyReceiver. It runs on the goroutine that applies Raft entries, which other
// RPCs wait for, so it leaves large responses and slow-request logging to another goroutine.
func (w *pendingAsyncWrite) Receive(r raftgroup.ProposalReply) {
	c := unaryCallPool.Get().(*unaryCall)
	// No memory is reserved here, because only small responses are sent from this goroutine.
	*c = unaryCall{unaryCallInfo: w.callInfo, inlineCallState: inlineCallState{deferredCall: w.deferredCall}}
	isSmall := r.CommandResult.DeferredReads == nil && (r.CommandResult.Response == nil || codec.IsSmallResponse(r.CommandResult.Response))
	if isSmall && time.Since(c.startTime) < c.server.opts.SlowRequestThreshold {
		c.deferredCall.Respond(c.finishCall(c.server.finishProposal(c, w.commandKind, c.startTime, r.CommandResult, r.Err)))
		unaryCallPool.Put(c)
		return
	}
	result, err := r.CommandResult, r.Err
	if !c.continueOnGoroutine(func() (any, error) { return c.server.finishProposal(c, w.commandKind, c.startTime, result, err) }) {
		go func() { // the client has canceled the RPC, so only record the metrics and log the request
			_, failed := c.server.finishProposal(c, w.commandKind, c.startTime, state.CommandResult{Err: result.Err}, err)
			_, _ = c.finishCall(nil, cmp.Or(failed, rpcerr.ToGRPC(context.Canceled)))
		}()
	}
}
