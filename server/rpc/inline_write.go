package rpc

import (
	"cmp"
	"context"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// pendingInlineWrite is the state of an inline write while its command is being committed. The write's unaryCall
// goes back to the pool in the meantime.
type pendingInlineWrite struct {
	callInfo       unaryCallInfo
	deferredCall   *grpcserver.DeferredCall
	commandKind    state.CommandKind
	proposalWaiter replica.ProposalWaiter
}

// proposeInlineWrite proposes the command of an inline call. The caller must not use c afterwards.
func (c *unaryCall) proposeInlineWrite() {
	w := &pendingInlineWrite{callInfo: c.unaryCallInfo, deferredCall: c.deferredCall, commandKind: c.commandKind}
	w.proposalWaiter.StartedAt, w.proposalWaiter.Deadline = c.startTime, c.deferredCall.Deadline()
	err := c.server.backend.ProposeAsync(&w.proposalWaiter, state.Command{Kind: c.commandKind, Caller: c.callerIdentity, Body: c.encodedRequest}, w)
	unaryCallPool.Put(c)
	if err != nil {
		w.Receive(replica.ProposalReply{Err: err})
		return
	}
	w.deferredCall.NotifyOnCancel(w)
}

// OnCancel implements grpcserver.CancelListener.
func (w *pendingInlineWrite) OnCancel() {
	w.proposalWaiter.Cancel(replica.ProposalReply{Err: context.Canceled})
}

// Receive implements replica.Receiver. It runs on the apply goroutine, which other RPCs wait for, so it hands
// large responses and slow-request logging to another goroutine.
func (w *pendingInlineWrite) Receive(r replica.ProposalReply) {
	c := unaryCallPool.Get().(*unaryCall)
	*c = unaryCall{unaryCallInfo: w.callInfo, inlineCallState: inlineCallState{deferredCall: w.deferredCall}} // a small response needs no reservation
	isSmall := r.CommandResult.DeferredReads == nil && (r.CommandResult.Response == nil || codec.IsSmallResponse(r.CommandResult.Response))
	if isSmall && time.Since(c.startTime) < c.server.opts.SlowRequestThreshold {
		c.deferredCall.Respond(c.finishCall(c.server.finishProposal(c, w.commandKind, c.startTime, r.CommandResult, r.Err)))
		unaryCallPool.Put(c)
		return
	}
	result, err := r.CommandResult, r.Err
	if !c.continueOnGoroutine(func() (any, error) { return c.server.finishProposal(c, w.commandKind, c.startTime, result, err) }) {
		go func() { // the client has canceled, so only metrics and logs remain
			_, failed := c.server.finishProposal(c, w.commandKind, c.startTime, state.CommandResult{Err: result.Err}, err)
			_, _ = c.finishCall(nil, cmp.Or(failed, rpcerr.ToGRPC(context.Canceled)))
		}()
	}
}
