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

// pendingWrite is the state of an inline write while its command is being committed. The write's unaryCall
// goes back to the pool in the meantime.
type pendingWrite struct {
	call     callInfo
	deferred *grpcserver.DeferredCall
	kind     state.Kind
	waiter   replica.Waiter
}

// propose proposes the command of an inline call. The caller must not use c afterwards.
func (c *unaryCall) propose() {
	w := &pendingWrite{call: c.callInfo, deferred: c.deferred, kind: c.kind}
	w.waiter.StartedAt, w.waiter.Deadline = c.startTime, c.deferred.Deadline()
	err := c.s.backend.ProposeAsync(&w.waiter, state.Command{Kind: c.kind, Caller: c.identity, Body: c.encoded}, w)
	callPool.Put(c)
	if err != nil {
		w.Receive(replica.Reply{Err: err})
		return
	}
	w.deferred.NotifyOnCancel(w)
}

// OnCancel implements grpcserver.CancelListener.
func (w *pendingWrite) OnCancel() { w.waiter.Cancel(replica.Reply{Err: context.Canceled}) }

// Receive implements replica.Receiver. It runs on the apply goroutine, which other RPCs wait for, so it hands
// large responses and slow-request logging to another goroutine.
func (w *pendingWrite) Receive(r replica.Reply) {
	c := callPool.Get().(*unaryCall)
	*c = unaryCall{callInfo: w.call, inlineCall: inlineCall{deferred: w.deferred}} // a small response needs no reservation
	isSmall := r.Result.Deferred == nil && (r.Result.Response == nil || codec.IsSmall(r.Result.Response))
	if isSmall && time.Since(c.startTime) < c.s.opts.WarnRequestAfter {
		c.deferred.Respond(c.end(c.s.finishProposal(c, w.kind, c.startTime, r.Result, r.Err)))
		callPool.Put(c)
		return
	}
	result, err := r.Result, r.Err
	if !c.continueOnGoroutine(func() (any, error) { return c.s.finishProposal(c, w.kind, c.startTime, result, err) }) {
		go func() { // the client has canceled, so only metrics and logs remain
			_, failed := c.s.finishProposal(c, w.kind, c.startTime, state.Result{Err: result.Err}, err)
			_, _ = c.end(nil, cmp.Or(failed, rpcerr.ToGRPC(context.Canceled)))
		}()
	}
}
