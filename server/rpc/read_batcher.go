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
type readBatcher struct {
	s *Server

	mu sync.Mutex
	// next collects the reads that arrived after the last ReadBarrier started. It is nil if there are none.
	next    *readBatch
	running bool
}

// readBatch is a set of reads that wait for the same ReadBarrier.
type readBatch struct {
	reads []*unaryCall
	// waiting counts the reads that their clients have not canceled.
	waiting int
	// cancel aborts the ReadBarrier once all reads are canceled. It is nil until the ReadBarrier starts,
	// because until then new reads can join the batch.
	cancel context.CancelFunc
}

// wait blocks until the state contains every write that was acknowledged before the call. An inline call is
// suspended instead of blocked. The error can be returned to the client.
func (b *readBatcher) wait(ctx context.Context) (err error) {
	switch c := callFromContext(ctx); {
	case c != nil && c.barrierDone:
		err = c.barrierErr
	case !c.isInline():
		err = b.s.backend.ReadBarrier(ctx)
	case !b.s.backend.CanReadNow():
		return c.suspend(needsReadBarrier)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// add queues a suspended inline call for the next ReadBarrier.
func (b *readBatcher) add(c *unaryCall) {
	d := c.deferred
	b.mu.Lock()
	if b.next == nil {
		b.next = new(readBatch)
	}
	batch := b.next
	batch.reads = append(batch.reads, c)
	batch.waiting++
	first := !b.running
	b.running = true
	b.mu.Unlock()
	if first {
		d.Go(b.run)
	}
	d.NotifyOnCancel(&readCancelListener{b, batch, d}) // after this, d may be reused for another RPC
}

// readCancelListener handles the cancellation of one read in a batch.
type readCancelListener struct {
	*readBatcher
	batch *readBatch
	call  *grpcserver.DeferredCall
}

// OnCancel implements grpcserver.CancelListener. It ends the RPC immediately, because a connection may have
// only a limited number of canceled RPCs outstanding.
func (r *readCancelListener) OnCancel() {
	r.call.Respond(nil, context.Canceled)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.batch.waiting--; r.batch.waiting == 0 && r.batch.cancel != nil {
		r.batch.cancel()
	}
}

// run serves batches until no reads are queued.
func (b *readBatcher) run() {
	for {
		ctx, batch := b.takeBatch()
		if batch == nil {
			return
		}
		b.serveBatch(ctx, batch)
		batch.cancel()
	}
}

// takeBatch closes the pending batch to new reads and returns it. It returns nil if no reads are queued.
func (b *readBatcher) takeBatch() (context.Context, *readBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.next
	b.next, b.running = nil, batch != nil
	if batch == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	if batch.cancel = cancel; batch.waiting == 0 {
		cancel()
	}
	return ctx, batch
}

// serveBatch waits for one ReadBarrier and then reruns the handler of each read in the batch.
func (b *readBatcher) serveBatch(ctx context.Context, batch *readBatch) {
	barrierErr := b.s.backend.ReadBarrier(ctx)
	memory := rangeMemoryPool.Get().(*state.RangeMemory)
	defer rangeMemoryPool.Put(memory)
	for _, c := range batch.reads {
		c.barrierDone, c.barrierErr, c.memory = true, barrierErr, memory
		if resp, err := c.serve(); c.isSuspended() {
			c.resume()
		} else {
			c.deferred.Respond(c.end(resp, err))
			callPool.Put(c)
		}
	}
}
