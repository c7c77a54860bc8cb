package keyindex

// SizeBytes returns the memory used by the revisions that have been sorted and encoded so far.
func (s *RevisionSorter) SizeBytes() int { return s.sizeBytes }

// BuildIndex builds an index from the revisions; Finish must have been called. It is several times faster than
// calling RestoreRevision for each, which incurs cache misses for every key.
func (s *RevisionSorter) BuildIndex() (*Index, error) {
	m, err := newSortedRunMerger(s.encodedRuns)
	if err != nil {
		return nil, err
	}
	x := New()
	b := sortedIndexBuilder{index: x, treeBuilder: treeBuilder{tree: &x.tree}}
	for {
		k, err := m.nextEntry()
		if err != nil {
			return nil, err
		}
		if k == nil {
			b.finishIndex()
			return x, nil
		}
		b.addEntry(k)
	}
}

// AddToIndex adds the revisions to an index that has only older ones; Finish must have been called. It is faster
// than calling RestoreRevision in revision order, because adjacent keys touch the same memory.
func (s *RevisionSorter) AddToIndex(x *Index) error {
	m, err := newSortedRunMerger(s.encodedRuns)
	if err != nil {
		return err
	}
	for {
		k, err := m.nextEntry()
		if k == nil || err != nil {
			return err
		}
		for i := len(k.olderRevs) - 1; i >= 0; i-- {
			// Pass dummy values for the create revision, version and lease. Restoring the newest revision
			// below overwrites them.
			x.RestoreRevision(k.key, k.olderRevs[i], k.olderRevs[i].Main, 1, 0)
		}
		x.RestoreRevision(k.key, k.newestRev, k.createRev, k.version, k.lease)
	}
}

// sortedIndexBuilder fills an empty index with ascending keys.
type sortedIndexBuilder struct {
	index       *Index
	treeBuilder treeBuilder
	// pendingLeafKeys buffers the most recent keys until there are enough for one B+ tree leaf. They are then
	// stored together, so that they can share a prefix.
	pendingLeafKeys sortedKeyBuffer
	// keyHashes[i] is the hash of the key with ID i+1. The hashes are buffered because the hash table is
	// built only after the last key, when its size is known.
	keyHashes []uint64
}

func (b *sortedIndexBuilder) addEntry(k *checkpointEntry) {
	id := b.index.newRecordFromCheckpointEntry(k)
	b.keyHashes = append(b.keyHashes, b.index.hashKey(k.key))
	if b.pendingLeafKeys.add(id, k.key); len(b.pendingLeafKeys.ids) == fanout {
		b.storePendingLeafKeys()
	}
}

func (b *sortedIndexBuilder) storePendingLeafKeys() {
	b.index.keyTable.storeSortedKeys(&b.pendingLeafKeys)
	for _, id := range b.pendingLeafKeys.ids {
		b.treeBuilder.addKey(id, b.index.record(id).isLive())
	}
	b.pendingLeafKeys.reset()
}

func (b *sortedIndexBuilder) finishIndex() {
	b.storePendingLeafKeys()
	b.treeBuilder.buildBranchLevels()
	b.index.hashTable.reserve(uint32(len(b.keyHashes)))
	for i, h := range b.keyHashes {
		id := KeyID(i + 1)
		b.index.prependToChain(id, b.index.record(id), h)
	}
}

// newRecordFromCheckpointEntry creates the key record for a checkpoint entry. The caller must store the key's bytes.
func (x *Index) newRecordFromCheckpointEntry(k *checkpointEntry) KeyID {
	id := x.keyTable.newRecord(k.newestRev)
	r := x.record(id)
	if !k.newestRev.Tombstone {
		x.keyTable.setCreateRevAndVersion(r, k.createRev, k.version)
	}
	x.keyTable.setOlderRevisions(r, k.olderRevs)
	x.leases.set(id, k.lease)
	return id
}
