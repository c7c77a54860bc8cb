package keyindex

// indexInserter inserts the keys that a checkpointReader has stored into the tree and the hash table. That is about
// 40% of the work of loading a checkpoint, so it runs on its own goroutine.
type indexInserter struct {
	index       *Index
	treeBuilder treeBuilder
	// batchCh delivers the keys to insert, in key order.
	batchCh chan keyInsertBatch
	// recycledSliceCh returns the slices of processed batches to the checkpointReader for reuse.
	recycledSliceCh chan []hashedKey
	// doneCh is closed when the inserter's goroutine exits.
	doneCh chan struct{}
}

// maxInsertBatchesInFlight limits how many batches of keys are in use between a checkpointReader and its
// indexInserter.
const maxInsertBatchesInFlight = 4

// keyInsertBatch is a list of stored keys to insert into the tree and the hash table.
type keyInsertBatch struct {
	hashedKeys []hashedKey
	// keyTable is a shallow copy of the index's key table that includes the keys of this batch. The
	// indexInserter can read it without a lock, because the checkpointReader only appends to the original
	// table and never modifies these keys.
	keyTable keyTable
}

// hashedKey is a key ID together with the hash of the key's bytes.
type hashedKey struct {
	id   KeyID
	hash uint64
}

func newIndexInserter(x *Index) *indexInserter {
	l := &indexInserter{
		index: x, treeBuilder: treeBuilder{tree: &x.tree},
		batchCh:         make(chan keyInsertBatch, maxInsertBatchesInFlight),
		recycledSliceCh: make(chan []hashedKey, maxInsertBatchesInFlight), doneCh: make(chan struct{}),
	}
	for range maxInsertBatchesInFlight - 1 { // one fewer, because the checkpointReader starts with a slice of its own
		l.recycledSliceCh <- nil
	}
	go l.run()
	return l
}

func (l *indexInserter) run() {
	defer close(l.doneCh)
	for b := range l.batchCh {
		b.keyTable.scratchKeyBuffer = nil
		l.index.tree.keyTable = &b.keyTable
		for _, link := range b.hashedKeys {
			l.treeBuilder.addKey(link.id, b.keyTable.record(link.id).isLive())
		}
		// Insert into the hash table in a separate loop, so that the CPU can overlap the cache misses of
		// several buckets.
		for _, link := range b.hashedKeys {
			l.index.prependToChain(link.id, b.keyTable.record(link.id), link.hash)
		}
		l.recycledSliceCh <- b.hashedKeys[:0]
	}
}

// closeAndWait signals that there are no more keys, and waits for the goroutine to exit.
func (l *indexInserter) closeAndWait() {
	close(l.batchCh)
	<-l.doneCh
	l.index.tree.keyTable = &l.index.keyTable
}

// finishTreeAndHashTable completes the tree and the hash table. It must be called after closeAndWait.
func (l *indexInserter) finishTreeAndHashTable() {
	l.treeBuilder.buildBranchLevels()
	// Grow the hash table if necessary. It was presized, so this happens only if the checkpoint has more than
	// maxPreallocatedKeys keys.
	for l.index.Len() > int(l.index.hashTable.bucketCount) {
		l.index.splitBucket()
	}
}
