package keyindex

// SizeBytes returns the memory used by the runs sorted so far.
func (s *Sorter) SizeBytes() int { return s.sizeBytes }

// Index builds an index from the revisions; Finish must have been called. It is several times faster than
// calling RestoreRevision for each, which incurs cache misses for every key.
func (s *Sorter) Index() (*Index, error) {
	m, err := newMerger(s.runs)
	if err != nil {
		return nil, err
	}
	x := New()
	b := sortedBuilder{index: x, build: treeBuilder{tree: &x.tree}}
	for {
		k, err := m.next()
		if err != nil {
			return nil, err
		}
		if k == nil {
			b.end()
			return x, nil
		}
		b.add(k)
	}
}

// AddTo adds the revisions to an index that has only older ones; Finish must have been called. It is faster
// than calling RestoreRevision in revision order, because adjacent keys touch the same memory.
func (s *Sorter) AddTo(x *Index) error {
	m, err := newMerger(s.runs)
	if err != nil {
		return err
	}
	for {
		k, err := m.next()
		if k == nil || err != nil {
			return err
		}
		for i := len(k.older) - 1; i >= 0; i-- {
			x.Restore(k.key, k.older[i], k.older[i].Main, 1, 0) // placeholders: the newest revision corrects them
		}
		x.Restore(k.key, k.newest, k.created, k.version, k.lease)
	}
}

// sortedBuilder fills an empty index with ascending keys.
type sortedBuilder struct {
	index *Index
	build treeBuilder
	// unstored holds the most recent keys, which belong to one leaf and are stored together.
	unstored sortedKeys
	// hashes[i] is the hash of the key with the ID i+1. The hash table is filled at the end,
	// when its size is known.
	hashes []uint64
}

func (b *sortedBuilder) add(k *keyEntry) {
	id := b.index.recordFromEntry(k)
	b.hashes = append(b.hashes, b.index.hash(k.key))
	if b.unstored.add(id, k.key); len(b.unstored.ids) == fanout {
		b.store()
	}
}

func (b *sortedBuilder) store() {
	b.index.keys.storeSorted(&b.unstored)
	for _, id := range b.unstored.ids {
		b.build.add(id, b.index.record(id).live())
	}
	b.unstored.reset()
}

func (b *sortedBuilder) end() {
	b.store()
	b.build.finish()
	b.index.table.reserve(uint32(len(b.hashes)))
	for i, h := range b.hashes {
		id := ID(i + 1)
		b.index.prependToChain(id, b.index.record(id), h)
	}
}

// recordFromEntry creates the record for an entry. The caller must store its key bytes.
func (x *Index) recordFromEntry(k *keyEntry) ID {
	id := x.keys.newRecord(k.newest)
	r := x.record(id)
	if !k.newest.Tombstone {
		x.keys.setGeneration(r, k.created, k.version)
	}
	x.keys.setOlder(r, k.older)
	x.leases.set(id, k.lease)
	return id
}
