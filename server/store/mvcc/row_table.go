package mvcc

import "math/bits"

// rowTable maps revisions to the locations of cached rows. It is a hash table with linear probing, because
// Go's map is several times slower for these keys. The zero value is an empty table.
type rowTable struct {
	// len(slots) is a power of two, and the load factor is at most 3/4. A row is stored in its home slot or
	// in the first free slot after it.
	slots []rowSlot
	count int
	shift int
	// growthStagger lowers the maximum load factor by this many 256ths, so that sibling tables grow at
	// different times.
	growthStagger int
	// shardBits is the number of top hash bits that select the table. homeSlotIndex skips them.
	shardBits int
}

// rowSlot contains no pointers, so the garbage collector does not scan it.
type rowSlot struct {
	id       rowID
	location rowLocation
}

const minRowSlots = 16

// isFree reports whether the slot is unused. It relies on rows never being empty.
func (s *rowSlot) isFree() bool { return s.location.to == 0 }

// hash spreads successive revisions evenly over its highest bits (Knuth, The Art of Computer
// Programming, volume 3, 6.4).
func (id rowID) hash() uint64 {
	const golden = 0x9e3779b97f4a7c15
	return (uint64(id.main) + uint64(id.sub)<<40) * golden
}

// home returns the slot at which probing for a row starts.
func (t *rowTable) home(id rowID) int { return int(id.hash() << t.shardBits >> t.shift) }

// find returns the slot that holds a row, or the free slot where it would be inserted.
func (t *rowTable) find(id rowID) *rowSlot {
	for i := t.home(id); ; i++ {
		if s := &t.slots[i&(len(t.slots)-1)]; s.isFree() || s.id == id {
			return s
		}
	}
}

func (t *rowTable) get(id rowID) (p rowLocation, ok bool) {
	if t.count == 0 {
		return p, false
	}
	s := t.find(id)
	return s.location, !s.isFree()
}

// put adds a row, which must not be present.
func (t *rowTable) put(id rowID, p rowLocation) {
	if t.count*256 >= len(t.slots)*(192-t.growthStagger) {
		t.grow()
	}
	*t.find(id) = rowSlot{id, p}
	t.count++
}

func (t *rowTable) grow() {
	old := t.slots
	t.slots = make([]rowSlot, max(minRowSlots, 2*len(old)))
	t.shift = 65 - bits.Len(uint(len(t.slots)))
	for _, s := range old {
		if !s.isFree() {
			*t.find(s.id) = s
		}
	}
}

// remove frees a row's slot and shifts later rows of the probe sequence back into the gap.
func (t *rowTable) remove(id rowID) {
	if _, ok := t.get(id); !ok {
		return
	}
	if t.count--; t.count == 0 {
		t.slots, t.shift = nil, 0
		return
	}
	mask := len(t.slots) - 1
	gap := t.home(id)
	for t.slots[gap&mask].id != id {
		gap++
	}
	for i := gap + 1; ; i++ {
		s := &t.slots[i&mask]
		if s.isFree() {
			break
		}
		if (i-t.home(s.id))&mask >= i-gap { // the row's home slot is at or before the gap
			t.slots[gap&mask] = *s
			gap = i
		}
	}
	t.slots[gap&mask] = rowSlot{}
}

const (
	// maxUnshardedRows is the number of rows beyond which one table is split into tableShards tables.
	maxUnshardedRows = 4 << 10
	tableShards      = 1 << tableBits
	tableBits        = 6
)

// shardedRowTable is the hash table of a row cache. Growing a table blocks all readers, so a large cache uses
// many small tables that grow at different times. The zero value is empty.
type shardedRowTable struct {
	tables []rowTable
	count  int
}

// shard returns the table for a row. There must be either one table or tableShards tables.
func (t *shardedRowTable) shard(id rowID) *rowTable {
	return &t.tables[id.hash()>>(64-tableBits)&uint64(len(t.tables)-1)]
}

func (t *shardedRowTable) get(id rowID) (p rowLocation, ok bool) {
	if t.count == 0 {
		return p, false
	}
	return t.shard(id).get(id)
}

// put adds a row, which must not be present.
func (t *shardedRowTable) put(id rowID, p rowLocation) {
	switch {
	case t.tables == nil:
		t.tables = make([]rowTable, 1)
	case t.count == maxUnshardedRows && len(t.tables) == 1:
		t.split()
	}
	t.shard(id).put(id, p)
	t.count++
}

// split distributes the rows of the single table over tableShards tables.
func (t *shardedRowTable) split() {
	old := t.tables[0].slots
	t.tables = make([]rowTable, tableShards)
	for i := range t.tables {
		t.tables[i] = rowTable{growthStagger: i, shardBits: tableBits}
	}
	for _, s := range old {
		if !s.isFree() {
			t.shard(s.id).put(s.id, s.location)
		}
	}
}

// remove removes a row, which must be present.
func (t *shardedRowTable) remove(id rowID) {
	t.shard(id).remove(id)
	if t.count--; t.count == 0 {
		t.tables = nil
	}
}
