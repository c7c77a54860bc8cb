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
type waitingWrite struct {
	call     callFacts
	deferred *grpcserver.Deferred
	kind     state.Kind
	waiter   replica.Waiter
}

// propose proposes the command of an inline call. The caller must not use c afterwards.
func (c *unaryCall) propose() {
	w := &waitingWrite{call: c.callFacts, deferred: c.deferred, kind: c.kind}
	w.waiter.Since, w.waiter.Deadline = c.begin, c.deferred.Deadline()
	err := c.s.b.ProposeThen(&w.waiter, state.Command{Kind: c.kind, By: c.by, Body: c.encoded}, w)
	spareCalls.Put(c)
	if err != nil {
		w.Receive(replica.Reply{Err: err})
		return
	}
	w.deferred.Forget(w)
}

// OnCancel implements grpcserver.CancelListener.
func (w *waitingWrite) Forgotten() { w.waiter.End(replica.Reply{Err: context.Canceled}) }

// Receive implements replica.Receiver. It runs on the apply goroutine, which other RPCs wait for, so it hands
// large responses and slow-request logging to another goroutine.
func (w *waitingWrite) Receive(r replica.Reply) {
	c := spareCalls.Get().(*unaryCall)
	*c = unaryCall{callFacts: w.call, inlineCall: inlineCall{deferred: w.deferred}} // a small response needs no reservation
	isSmall := r.Result.Unread == nil && (r.Result.Response == nil || codec.IsSmall(r.Result.Response))
	if isSmall && time.Since(c.begin) < c.s.o.WarnRequestAfter {
		c.deferred.Answer(c.end(c.s.applied(c, w.kind, c.begin, r.Result, r.Err)))
		spareCalls.Put(c)
		return
	}
	result, err := r.Result, r.Err
	if !c.leave(func() (any, error) { return c.s.applied(c, w.kind, c.begin, result, err) }) {
		go func() { // the client has canceled, so only metrics and logs remain
			_, failed := c.s.applied(c, w.kind, c.begin, state.Result{Err: result.Err}, err)
			_, _ = c.end(nil, cmp.Or(failed, rpcerr.ToGRPC(context.Canceled)))
		}()
	}
}
