package call

import (
	"context"
	"sync"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// ReadBatcher lets many small linearizable reads share one ReadBarrier call (a ReadIndex round) and one
// goroutine. Starting a goroutine per read would cost more than the read itself.
type ReadBatcher struct {
	Raft Raft

	mu sync.Mutex
	// pendingBatch collects the reads that arrived after the last ReadBarrier started. It is nil if there are none.
	pendingBatch     *readBatch
	isServingBatches bool
}

// readBatch is a set of linearizable reads that share one ReadBarrier call (a ReadIndex round).
type readBatch struct {
	reads []*Unary
	// activeReadCount counts the reads that their clients have not canceled.
	activeReadCount int
	// cancelReadBarrier aborts the batch's ReadBarrier call if all reads in the batch are canceled. It is nil
	// until that call starts.
	cancelReadBarrier context.CancelFunc
}

// WaitForReadBarrier blocks until the keyspace contains every write that was acknowledged before the call. A
// handler that runs on the goroutine that reads the connection gets ErrWouldBlock instead, and runs again
// after the barrier. Other errors can be returned to the client.
func (b *ReadBatcher) WaitForReadBarrier(ctx context.Context) (err error) {
	switch c := UnaryFromContext(ctx); {
	case c != nil && c.readBarrierDone:
		err = c.readBarrierErr
	case !c.IsInline():
		err = b.Raft.ReadBarrier(ctx)
	case !b.Raft.CanReadNow():
		c.batcher = b
		return c.suspend(needsReadBarrier)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// enqueueRead adds a linearizable read to the batch that waits for the next ReadBarrier.
func (b *ReadBatcher) enqueueRead(c *Unary) {
	d := c.deferredCall
	b.mu.Lock()
	if b.pendingBatch == nil {
		b.pendingBatch = new(readBatch)
	}
	batch := b.pendingBatch
	batch.reads = append(batch.reads, c)
	batch.activeReadCount++
	first := !b.isServingBatches
	b.isServingBatches = true
	b.mu.Unlock()
	if first {
		d.RunOnWorker(b.serveBatches)
	}
	// This must be the last use of d, which may then be recycled for another RPC.
	d.NotifyOnCancel(&readCancelListener{b, batch, d})
}

// readCancelListener ends a linearizable read that its client cancels while the read waits in a readBatch.
type readCancelListener struct {
	*ReadBatcher
	batch        *readBatch
	deferredCall *grpcserver.DeferredCall
}

// OnCancel implements grpcserver.CancelListener. It ends the canceled read without waiting for its batch,
// because a connection with too many unfinished canceled RPCs starts no new ones.
func (r *readCancelListener) OnCancel() {
	r.deferredCall.Respond(nil, context.Canceled)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.batch.activeReadCount--; r.batch.activeReadCount == 0 && r.batch.cancelReadBarrier != nil {
		r.batch.cancelReadBarrier()
	}
}

// serveBatches serves one batch of linearizable reads after another, until no reads are queued.
func (b *ReadBatcher) serveBatches() {
	for {
		ctx, batch := b.takePendingBatch()
		if batch == nil {
			return
		}
		b.serveBatch(ctx, batch)
		batch.cancelReadBarrier()
	}
}

// takePendingBatch closes the pending batch to new reads and returns it. It returns nil if no reads are queued.
func (b *ReadBatcher) takePendingBatch() (context.Context, *readBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.pendingBatch
	b.pendingBatch = nil
	b.isServingBatches = batch != nil
	if batch == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	if batch.cancelReadBarrier = cancel; batch.activeReadCount == 0 {
		cancel()
	}
	return ctx, batch
}

// serveBatch waits for one ReadBarrier and then reruns the handler of each read in the batch.
func (b *ReadBatcher) serveBatch(ctx context.Context, batch *readBatch) {
	barrierErr := b.Raft.ReadBarrier(ctx)
	memory := rangeResponseBufferPool.Get().(*state.RangeResponseBuffer)
	defer rangeResponseBufferPool.Put(memory)
	for _, c := range batch.reads {
		c.readBarrierDone = true
		c.readBarrierErr = barrierErr
		c.RangeResponseBuffer = memory
		if resp, err := c.serve(); c.IsSuspended() {
			c.resumeSuspended()
		} else {
			c.deferredCall.Respond(c.finish(resp, err))
			unaryPool.Put(c)
		}
	}
}
