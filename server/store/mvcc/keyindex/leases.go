package keyindex

const (
	// keysPerLeasePage is the number of keys per page of a leaseTable. It is 64, so that each page
	// corresponds to one word of a LeaseBitmap.
	keysPerLeasePage = 64
	// KeyVisitsPerLookup is approximately how many keys LeaseBitmap.ForEachKey visits in the time of one key
	// lookup.
	KeyVisitsPerLookup = 32
)

// leaseTable maps key IDs to leases. It is a paged array because Index.LeaseBitmap scans all of it, which
// would be much slower with a map.
type leaseTable struct {
	// pages holds the lease IDs, indexed by key ID. A page is nil if none of its keys has a lease.
	pages []*[keysPerLeasePage]int64
	// leasedKeyCount counts the keys that have a lease.
	leasedKeyCount int
}

// get returns the lease of a key, or 0.
func (t *leaseTable) get(id KeyID) int64 {
	if i := int(id / keysPerLeasePage); i < len(t.pages) && t.pages[i] != nil {
		return t.pages[i][id%keysPerLeasePage]
	}
	return 0
}

func (t *leaseTable) set(id KeyID, lease int64) {
	was := t.get(id)
	i := int(id / keysPerLeasePage)
	if was == lease {
		return
	}
	for i >= len(t.pages) {
		t.pages = append(t.pages, nil)
	}
	if t.pages[i] == nil {
		t.pages[i] = new([keysPerLeasePage]int64)
	}
	t.pages[i][id%keysPerLeasePage] = lease
	switch {
	case was == 0:
		t.leasedKeyCount++
	case lease == 0:
		if t.leasedKeyCount--; *t.pages[i] == [keysPerLeasePage]int64{} {
			t.pages[i] = nil
		}
	}
}

// Lease returns the lease of a key, or 0 if it has none or is deleted.
func (x *Index) Lease(id KeyID) int64 {
	if lease := x.leases.get(id); lease != 0 && x.pendingDeleteForKey(id) == nil {
		return lease
	}
	return 0
}

// HasLeases reports whether any key has a lease.
func (x *Index) HasLeases() bool { return x.leases.leasedKeyCount > 0 }

// LeaseBitmap marks the keys attached to one lease. It is valid until the index changes.
type LeaseBitmap struct {
	index *Index
	// bits has one bit per key ID, and thus one word per leaseTable page.
	bits []uint64
}

// LeaseBitmap returns a bitmap of the keys attached to lease. Filtering a key scan with the bitmap is four
// times as fast as looking up each key's lease, because the bitmap fits into the CPU cache.
func (x *Index) LeaseBitmap(lease int64) LeaseBitmap {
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
	return LeaseBitmap{x, bits}
}

// LeaseBitmapCost estimates the cost of building a LeaseBitmap, expressed as the number of keys that
// LeaseBitmap.ForEachKey could visit in the same time.
func (x *Index) LeaseBitmapCost() int64 { return 4 * int64(len(x.leases.pages)) }

// ForEachKey is like Index.ForEachLiveKey, restricted to the keys in the bitmap.
func (l LeaseBitmap) ForEachKey(from, to []byte, fn func(KeyID) bool) {
	l.index.ForEachLiveKey(from, to, func(id KeyID) bool {
		i := int(id / keysPerLeasePage)
		return i >= len(l.bits) || l.bits[i]&(1<<(id%keysPerLeasePage)) == 0 || fn(id)
	})
}
