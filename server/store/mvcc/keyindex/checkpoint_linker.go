package keyindex

// linker inserts the keys that a checkpointReader has stored into the tree and the hash table. That is about
// 40% of the work of loading a checkpoint, so it runs on its own goroutine.
type linker struct {
	index *Index
	build treeBuilder
	// batches delivers the keys in order, and recycledSliceCh returns their slices to the reader. doneCh is
	// closed when the goroutine exits.
	batches chan linkBatch
	spare   chan []hashedKey
	done    chan struct{}
}

// maxLinkBatches is the maximum number of batches in flight.
const maxLinkBatches = 4

// linkBatch is a list of stored keys to insert into the tree and the hash table.
type linkBatch struct {
	links []hashedKey
	// keys is a shallow copy of the key table that includes these keys. The reader keeps appending to the
	// original, and never touches these keys' memory again.
	keys keyTable
}

// hashedKey is a key and its hash.
type hashedKey struct {
	id   ID
	hash uint64
}

func newLinker(x *Index) *linker {
	l := &linker{
		index: x, build: treeBuilder{tree: &x.tree},
		batches: make(chan linkBatch, maxLinkBatches), spare: make(chan []hashedKey, maxLinkBatches), done: make(chan struct{}),
	}
	for range maxLinkBatches - 1 { // the reader holds one
		l.spare <- nil
	}
	go l.run()
	return l
}

func (l *linker) run() {
	defer close(l.done)
	for b := range l.batches {
		b.keys.scratch = nil
		l.index.tree.keys = &b.keys
		for _, link := range b.links {
			l.build.add(link.id, b.keys.record(link.id).live())
		}
		// A separate loop lets the CPU load several buckets in parallel.
		for _, link := range b.links {
			l.index.prependToChain(link.id, b.keys.record(link.id), link.hash)
		}
		l.spare <- b.links[:0]
	}
}

// end signals that there are no more keys, and waits for the goroutine to exit.
func (l *linker) end() {
	close(l.batches)
	<-l.done
	l.index.tree.keys = &l.index.keys
}

// finish completes the tree and the hash table. It must be called after closeAndWait.
func (l *linker) finish() {
	l.build.finish()
	for l.index.Len() > int(l.index.table.n) { // only with more than maxExpectedKeys keys
		l.index.splitBucket()
	}
}
