package keyindex

// imageLinker puts the keys that an imageReader has stored into the tree and the hash
// table. That is two fifths of the work of reading an image, so it has a goroutine of
// its own.
type imageLinker struct {
	index *Index
	build treeBuilder
	// batches are linked in order. Their memory then goes back to the reader through
	// spare. done is closed when the goroutine ends.
	batches chan imageBatch
	spare   chan []hashedKey
	done    chan struct{}
}

// imageBatches is how many batches there are at most.
const imageBatches = 4

// imageBatch holds keys that are stored.
type imageBatch struct {
	links []hashedKey
	// keys is a copy of the key table with these keys. The reader goes on with the
	// table itself, and does not touch the memory of these keys again.
	keys keyTable
}

// hashedKey is a key and its hash.
type hashedKey struct {
	id   ID
	hash uint64
}

func newImageLinker(x *Index) *imageLinker {
	l := &imageLinker{
		index: x, build: treeBuilder{tree: &x.tree},
		batches: make(chan imageBatch, imageBatches), spare: make(chan []hashedKey, imageBatches), done: make(chan struct{}),
	}
	for range imageBatches - 1 { // the reader has one
		l.spare <- nil
	}
	go l.run()
	return l
}

func (l *imageLinker) run() {
	defer close(l.done)
	for b := range l.batches {
		b.keys.scratch = nil
		l.index.tree.keys = &b.keys
		for _, link := range b.links {
			l.build.add(link.id, b.keys.record(link.id).live())
		}
		// A loop of its own lets the processor load several buckets at a time.
		for _, link := range b.links {
			l.index.chain(link.id, b.keys.record(link.id), link.hash)
		}
		l.spare <- b.links[:0]
	}
}

// end waits for the goroutine. The reader has no more keys.
func (l *imageLinker) end() {
	close(l.batches)
	<-l.done
	l.index.tree.keys = &l.index.keys
}

// finish completes the tree and the hash table, after end.
func (l *imageLinker) finish() {
	l.build.finish()
	for l.index.Len() > int(l.index.table.n) { // there are more than maxExpectedKeys
		l.index.splitBucket()
	}
}
