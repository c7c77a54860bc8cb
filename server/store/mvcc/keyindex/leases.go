package keyindex

const (
	// leasePageLen is the number of keys in a page of the leaseTable, and of bits in a word of Leased.
	leasePageLen = 64
	// VisitsPerLookup is about how many keys Leased.Each visits in the time that it takes to look up one key.
	VisitsPerLookup = 32
)

// leaseTable has the lease of each key, by the key's ID. Index.Leased goes through all of it, which
// would take much longer with a map.
type leaseTable struct {
	// pages are nil where no key has a lease.
	pages []*[leasePageLen]int64
	// leased counts the keys that have a lease.
	leased int
}

// of returns the lease of a key, 0 if it has none.
func (t *leaseTable) of(id ID) int64 {
	if i := int(id / leasePageLen); i < len(t.pages) && t.pages[i] != nil {
		return t.pages[i][id%leasePageLen]
	}
	return 0
}

func (t *leaseTable) set(id ID, lease int64) {
	was, i := t.of(id), int(id/leasePageLen)
	if was == lease {
		return
	}
	for i >= len(t.pages) {
		t.pages = append(t.pages, nil)
	}
	if t.pages[i] == nil {
		t.pages[i] = new([leasePageLen]int64)
	}
	t.pages[i][id%leasePageLen] = lease
	switch {
	case was == 0:
		t.leased++
	case lease == 0:
		if t.leased--; *t.pages[i] == [leasePageLen]int64{} {
			t.pages[i] = nil
		}
	}
}

// Lease is the lease of a key, 0 when it has none.
func (x *Index) Lease(id ID) int64 {
	if lease := x.leases.of(id); lease != 0 && x.pendingIn(id) == nil {
		return lease
	}
	return 0
}

// HasLeases tells whether any key has a lease.
func (x *Index) HasLeases() bool { return x.leases.leased > 0 }

// Leased has a bit for each key with a certain lease. It is valid until the index changes.
type Leased struct {
	x *Index
	// bits has a word for each page of the leaseTable.
	bits []uint64
}

// Leased finds the keys with a lease. The bits fit into the processor's cache, and the table does not. So a
// search in the order of the keys is four times as fast with them.
func (x *Index) Leased(lease int64) Leased {
	bits := make([]uint64, len(x.leases.pages))
	for i, page := range x.leases.pages {
		if page == nil {
			continue
		}
		for j, l := range page {
			if l == lease {
				bits[i] |= 1 << j
			}
		}
	}
	return Leased{x, bits}
}

// LeasedVisits is about how many keys Leased.Each visits in the time that Leased takes.
func (x *Index) LeasedVisits() int64 { return 4 * int64(len(x.leases.pages)) }

// Each is Index.EachLive for the keys with the lease.
func (l Leased) Each(from, to []byte, fn func(ID) bool) {
	l.x.EachLive(from, to, func(id ID) bool {
		i := int(id / leasePageLen)
		return i >= len(l.bits) || l.bits[i]&(1<<(id%leasePageLen)) == 0 || fn(id)
	})
}
