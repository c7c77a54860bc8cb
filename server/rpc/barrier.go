package rpc

import (
	"context"
	"sync"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// readBatcher lets inline linearizable reads share one ReadBarrier. Starting a goroutine per read would cost
// more than the read itself.
type barrier struct {
	s *Server

	mu sync.Mutex
	// next collects the reads that arrived after the last ReadBarrier started. It is nil if there are none.
	next    *barredReads
	running bool
}

// readBatch is a set of reads that wait for the same ReadBarrier.
type barredReads struct {
	reads []*unaryCall
	// waiting counts the reads that their clients have not canceled.
	waiting int
	// cancel aborts the ReadBarrier once all reads are canceled. It is nil until the ReadBarrier starts,
	// because until then new reads can join the batch.
	cancel context.CancelFunc
}

// wait blocks until the state contains every write that was acknowledged before the call. An inline call is
// suspended instead of blocked. The error can be returned to the client.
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

// add queues a suspended inline call for the next ReadBarrier.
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
	d.Forget(&forgottenRead{b, all, d}) // after this, d may be reused for another RPC
}

// readCancelListener handles the cancellation of one read in a batch.
type forgottenRead struct {
	*barrier
	all  *barredReads
	call *grpcserver.Deferred
}

// OnCancel implements grpcserver.CancelListener. It ends the RPC immediately, because a connection may have
// only a limited number of canceled RPCs outstanding.
func (r *forgottenRead) Forgotten() {
	r.call.Answer(nil, context.Canceled)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all.waiting--; r.all.waiting == 0 && r.all.cancel != nil {
		r.all.cancel()
	}
}

// run serves batches until no reads are queued.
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

// takeBatch closes the pending batch to new reads and returns it. It returns nil if no reads are queued.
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

// serveBatch waits for one ReadBarrier and then reruns the handler of each read in the batch.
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
