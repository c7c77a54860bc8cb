package mvcc

import "math/bits"

// rowLocationTable maps revisions to the locations of cached rows. It is a hash table with linear probing, because
// Go's map is several times slower for these keys. The zero value is an empty table.
type rowLocationTable struct {
	// slots is the hash table's array. Its length is a power of two, and the load factor is at most 3/4. A
	// row is stored in the slot that its hash selects (its home slot), or in the first free slot after that.
	slots         []rowTableSlot
	rowCount      int
	hashShiftBits int
	// loadFactorReduction lowers the table's maximum load factor, in units of 1/256. Each shard of a
	// shardedRowTable has a different value, so that the shards do not all grow at the same time.
	loadFactorReduction int
	// shardBits is the number of high hash bits that shardedRowTable has already used to select this table.
	// homeSlotIndex ignores those bits.
	shardBits int
}

// rowTableSlot is one entry of a rowLocationTable. It contains no pointers, so the garbage collector does not
// scan it.
type rowTableSlot struct {
	revision rowRevision
	location cachedRowLocation
}

const minRowTableSlots = 16

// isFree reports whether the slot is unused. A used slot has a nonzero end offset, because rows are never
// empty.
func (s *rowTableSlot) isFree() bool { return s.location.endOffset == 0 }

// hash returns a multiplicative hash of the revision. Successive revisions are spread evenly over the highest
// bits of the result (Knuth, The Art of Computer Programming, volume 3, 6.4).
func (id rowRevision) hash() uint64 {
	const golden = 0x9e3779b97f4a7c15
	return (uint64(id.mainRev) + uint64(id.subRev)<<40) * golden
}

// homeSlotIndex returns the slot at which probing for a row starts.
func (t *rowLocationTable) homeSlotIndex(id rowRevision) int {
	return int(id.hash() << t.shardBits >> t.hashShiftBits)
}

// findSlot returns the slot that holds a row, or the free slot where it would be inserted.
func (t *rowLocationTable) findSlot(id rowRevision) *rowTableSlot {
	for i := t.homeSlotIndex(id); ; i++ {
		if s := &t.slots[i&(len(t.slots)-1)]; s.isFree() || s.revision == id {
			return s
		}
	}
}

func (t *rowLocationTable) get(id rowRevision) (p cachedRowLocation, ok bool) {
	if t.rowCount == 0 {
		return p, false
	}
	s := t.findSlot(id)
	return s.location, !s.isFree()
}

// put adds a row, which must not be present.
func (t *rowLocationTable) put(id rowRevision, p cachedRowLocation) {
	if t.rowCount*256 >= len(t.slots)*(192-t.loadFactorReduction) {
		t.grow()
	}
	*t.findSlot(id) = rowTableSlot{id, p}
	t.rowCount++
}

func (t *rowLocationTable) grow() {
	old := t.slots
	t.slots = make([]rowTableSlot, max(minRowTableSlots, 2*len(old)))
	t.hashShiftBits = 65 - bits.Len(uint(len(t.slots)))
	for _, s := range old {
		if !s.isFree() {
			*t.findSlot(s.revision) = s
		}
	}
}

// remove frees a row's slot and shifts later rows of the probe sequence back into the gap.
func (t *rowLocationTable) remove(id rowRevision) {
	if _, ok := t.get(id); !ok {
		return
	}
	if t.rowCount--; t.rowCount == 0 {
		t.slots = nil
		t.hashShiftBits = 0
		return
	}
	mask := len(t.slots) - 1
	gap := t.homeSlotIndex(id)
	for t.slots[gap&mask].revision != id {
		gap++
	}
	for i := gap + 1; ; i++ {
		s := &t.slots[i&mask]
		if s.isFree() {
			break
		}
		if (i-t.homeSlotIndex(s.revision))&mask >= i-gap {
			// Move this entry into the freed slot, which lies on its probe sequence.
			t.slots[gap&mask] = *s
			gap = i
		}
	}
	t.slots[gap&mask] = rowTableSlot{}
}

const (
	// maxUnshardedRows is the number of cached rows beyond which a shardedRowTable is split into
	// rowTableShardCount shards.
	maxUnshardedRows   = 4 << 10
	rowTableShardCount = 1 << rowTableShardBits
	rowTableShardBits  = 6
)

// shardedRowTable is the hash table of a row cache. Growing a table blocks all readers, so a large cache uses
// many small tables that grow at different times. The zero value is empty.
type shardedRowTable struct {
	shards   []rowLocationTable
	rowCount int
}

// shardForRow returns the shard that holds the given row. The number of shards must be 1 or
// rowTableShardCount.
func (t *shardedRowTable) shardForRow(id rowRevision) *rowLocationTable {
	return &t.shards[id.hash()>>(64-rowTableShardBits)&uint64(len(t.shards)-1)]
}

func (t *shardedRowTable) get(id rowRevision) (p cachedRowLocation, ok bool) {
	if t.rowCount == 0 {
		return p, false
	}
	return t.shardForRow(id).get(id)
}

// put adds a row, which must not be present.
func (t *shardedRowTable) put(id rowRevision, p cachedRowLocation) {
	switch {
	case t.shards == nil:
		t.shards = make([]rowLocationTable, 1)
	case t.rowCount == maxUnshardedRows && len(t.shards) == 1:
		t.splitIntoShards()
	}
	t.shardForRow(id).put(id, p)
	t.rowCount++
}

// splitIntoShards distributes the rows of the single table over rowTableShardCount tables.
func (t *shardedRowTable) splitIntoShards() {
	old := t.shards[0].slots
	t.shards = make([]rowLocationTable, rowTableShardCount)
	for i := range t.shards {
		t.shards[i] = rowLocationTable{loadFactorReduction: i, shardBits: rowTableShardBits}
	}
	for _, s := range old {
		if !s.isFree() {
			t.shardForRow(s.revision).put(s.revision, s.location)
		}
	}
}

// remove removes a row, which must be present.
func (t *shardedRowTable) remove(id rowRevision) {
	t.shardForRow(id).remove(id)
	if t.rowCount--; t.rowCount == 0 {
		t.shards = nil
	}
}
