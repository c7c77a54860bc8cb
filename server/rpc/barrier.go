package rpc

import (
	"context"
	"sync"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// barrier makes reads wait together until this member's state has all acknowledged writes. A goroutine
// for each read would cost more than the read itself.
type barrier struct {
	s *Server

	mu sync.Mutex
	// next has the reads that came after the last ReadBarrier began; nil: there are none.
	next    *barredReads
	running bool
}

// barredReads are reads that wait for the same ReadBarrier.
type barredReads struct {
	reads []*unaryCall
	// waiting counts the reads whose clients have not given up.
	waiting int
	// cancel ends the ReadBarrier when nobody waits for it any more. It is nil until the
	// ReadBarrier begins: other clients may still join, whatever the first ones do.
	cancel context.CancelFunc
}

// wait returns when the state has all writes that were acknowledged before the call. Its error is ready for
// the client.
func (b *barrier) wait(ctx context.Context) (err error) {
	switch c := callOf(ctx); {
	case c != nil && c.barred:
		err = c.barrierErr
	case !c.isInline():
		err = b.s.b.ReadBarrier(ctx)
	case !b.s.b.CanReadNow():
		return c.stop(readBarrier)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// add queues an inline call.
func (b *barrier) add(c *unaryCall) {
	d := c.deferred
	b.mu.Lock()
	if b.next == nil {
		b.next = new(barredReads)
	}
	all := b.next
	all.reads = append(all.reads, c)
	all.waiting++
	first := !b.running
	b.running = true
	b.mu.Unlock()
	if first {
		d.Go(b.run)
	}
	d.Forget(&forgottenRead{b, all, d}) // afterwards, d may serve another call
}

// forgottenRead is a read whose client may give up.
type forgottenRead struct {
	*barrier
	all  *barredReads
	call *grpcserver.Deferred
}

// Forgotten implements grpcserver.Forgetter. The call ends at once, because a connection may have only
// a few calls that were given up.
func (r *forgottenRead) Forgotten() {
	r.call.Answer(nil, context.Canceled)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all.waiting--; r.all.waiting == 0 && r.all.cancel != nil {
		r.all.cancel()
	}
}

// run answers reads while there are any.
func (b *barrier) run() {
	for {
		ctx, all := b.begin()
		if all == nil {
			return
		}
		b.answer(ctx, all)
		all.cancel()
	}
}

// begin returns the reads that came, and no others can join them from now on. It returns nil if there
// are none.
func (b *barrier) begin() (context.Context, *barredReads) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.next
	b.next, b.running = nil, all != nil
	if all == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	if all.cancel = cancel; all.waiting == 0 {
		cancel()
	}
	return ctx, all
}

// answer waits for the ReadBarrier, and serves the reads.
func (b *barrier) answer(ctx context.Context, all *barredReads) {
	barrierErr := b.s.b.ReadBarrier(ctx)
	memory := spareMemory.Get().(*state.RangeMemory)
	defer spareMemory.Put(memory)
	for _, c := range all.reads {
		c.barred, c.barrierErr, c.memory = true, barrierErr, memory
		if resp, err := c.serve(); c.hasStopped() {
			c.goOn()
		} else {
			c.deferred.Answer(c.end(resp, err))
			spareCalls.Put(c)
		}
	}
}
