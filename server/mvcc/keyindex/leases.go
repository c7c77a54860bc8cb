package keyindex

const (
	// leasePageLen is the number of keys in a page of the leaseTable.
	leasePageLen = 64
	// VisitsPerLookup is about how many keys EachLeased visits in the time that it takes to look up one key.
	VisitsPerLookup = 32
)

// leaseTable has the lease of each key, by the key's ID. A search for the keys of a lease reads it for all
// keys, which would take ten times as long with a map.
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

// EachLeased is EachLive for the keys with this lease.
func (x *Index) EachLeased(from, to []byte, lease int64, fn func(ID) bool) {
	x.EachLive(from, to, func(id ID) bool { return x.leases.of(id) != lease || fn(id) })
}
