package keyindex

// indexInserter inserts the keys that a checkpointReader has stored into the tree and the hash table. That is about
// 40% of the work of loading a checkpoint, so it runs on its own goroutine.
type indexInserter struct {
	index       *Index
	treeBuilder treeBuilder
	// batchCh delivers the keys in order, and recycledSliceCh returns their slices to the reader. doneCh is
	// closed when the goroutine exits.
	batchCh         chan keyInsertBatch
	recycledSliceCh chan []hashedKey
	doneCh          chan struct{}
}

// maxInsertBatchesInFlight is the maximum number of batches in flight.
const maxInsertBatchesInFlight = 4

// keyInsertBatch is a list of stored keys to insert into the tree and the hash table.
type keyInsertBatch struct {
	hashedKeys []hashedKey
	// keyTable is a shallow copy of the key table that includes these keys. The reader keeps appending to the
	// original, and never touches these keys' memory again.
	keyTable keyTable
}

// hashedKey is a key and its hash.
type hashedKey struct {
	id   KeyID
	hash uint64
}

func newIndexInserter(x *Index) *indexInserter {
	l := &indexInserter{
		index: x, treeBuilder: treeBuilder{tree: &x.tree},
		batchCh: make(chan keyInsertBatch, maxInsertBatchesInFlight), recycledSliceCh: make(chan []hashedKey, maxInsertBatchesInFlight), doneCh: make(chan struct{}),
	}
	for range maxInsertBatchesInFlight - 1 { // the reader holds one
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
		// A separate loop lets the CPU load several buckets in parallel.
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
	for l.index.Len() > int(l.index.hashTable.bucketCount) { // only with more than maxPreallocatedKeys keys
		l.index.splitBucket()
	}
}
