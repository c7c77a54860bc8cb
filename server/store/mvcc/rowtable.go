package mvcc

import "math/bits"

// rowTable finds the places of cached rows. It is an open hash table, since Go's maps take
// several times as long for these keys. The zero value is empty.
type rowTable struct {
	// The number of slots is a power of two, and at most three quarters of them are taken. A
	// row lies in its home slot (see home), or in the first one after it that was free.
	slots []rowSlot
	taken int
	shift int
	// early makes the table grow earlier: it is how many 256ths of the slots are not used besides
	// the last quarter.
	early int
	// usedBits is how many top bits of a hash select the table. home skips them.
	usedBits int
}

// rowSlot has no pointers, so the garbage collector does not look into it.
type rowSlot struct {
	id    rowID
	place rowPlace
}

const minRowSlots = 16

// isFree works because there are no empty rows.
func (s *rowSlot) isFree() bool { return s.place.to == 0 }

// hash spreads successive revisions evenly over its highest bits (Knuth, The Art of Computer
// Programming, volume 3, 6.4).
func (id rowID) hash() uint64 {
	const golden = 0x9e3779b97f4a7c15
	return (uint64(id.main) + uint64(id.sub)<<40) * golden
}

// home is the slot that the hash of a row chooses.
func (t *rowTable) home(id rowID) int { return int(id.hash() << t.usedBits >> t.shift) }

// find returns the slot with a row, or the free one where it belongs.
func (t *rowTable) find(id rowID) *rowSlot {
	for i := t.home(id); ; i++ {
		if s := &t.slots[i&(len(t.slots)-1)]; s.isFree() || s.id == id {
			return s
		}
	}
}

func (t *rowTable) get(id rowID) (p rowPlace, ok bool) {
	if t.taken == 0 {
		return p, false
	}
	s := t.find(id)
	return s.place, !s.isFree()
}

// put adds a row that is not there.
func (t *rowTable) put(id rowID, p rowPlace) {
	if t.taken*256 >= len(t.slots)*(192-t.early) {
		t.grow()
	}
	*t.find(id) = rowSlot{id, p}
	t.taken++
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

// remove frees the slot of a row, and moves rows behind it closer to their home slots.
func (t *rowTable) remove(id rowID) {
	if _, ok := t.get(id); !ok {
		return
	}
	if t.taken--; t.taken == 0 {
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
		if (i-t.home(s.id))&mask >= i-gap { // its home is not behind the gap
			t.slots[gap&mask] = *s
			gap = i
		}
	}
	t.slots[gap&mask] = rowSlot{}
}

const (
	// oneTable is how many rows lie in a single table. More are spread over manyTables.
	oneTable   = 4 << 10
	manyTables = 1 << tableBits
	tableBits  = 6
)

// rowTables are the tables of a cache. A table that grows holds up all readers, so a large cache
// has many small ones, which grow one after the other. The zero value is empty.
type rowTables struct {
	tables []rowTable
	taken  int
}

// of returns the table for a row. There has to be one table, or manyTables.
func (t *rowTables) of(id rowID) *rowTable {
	return &t.tables[id.hash()>>(64-tableBits)&uint64(len(t.tables)-1)]
}

func (t *rowTables) get(id rowID) (p rowPlace, ok bool) {
	if t.taken == 0 {
		return p, false
	}
	return t.of(id).get(id)
}

// put adds a row that is not there.
func (t *rowTables) put(id rowID, p rowPlace) {
	switch {
	case t.tables == nil:
		t.tables = make([]rowTable, 1)
	case t.taken == oneTable && len(t.tables) == 1:
		t.spread()
	}
	t.of(id).put(id, p)
	t.taken++
}

// spread moves the rows of the only table to many.
func (t *rowTables) spread() {
	old := t.tables[0].slots
	t.tables = make([]rowTable, manyTables)
	for i := range t.tables {
		t.tables[i] = rowTable{early: i, usedBits: tableBits}
	}
	for _, s := range old {
		if !s.isFree() {
			t.of(s.id).put(s.id, s.place)
		}
	}
}

// remove takes a row out that is there.
func (t *rowTables) remove(id rowID) {
	t.of(id).remove(id)
	if t.taken--; t.taken == 0 {
		t.tables = nil
	}
}
