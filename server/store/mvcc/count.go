package mvcc

import (
	"bytes"
	"slices"
	"sync"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	// maxCachedCounts is the number of concurrent paginated lists whose counts a store caches.
	maxCachedCounts = 32
	// maxCachedCountKeyBytes limits the total length of the two bounds of a cached count.
	maxCachedCountKeyBytes = 2 << 10
)

// rangeCount is the number of keys in from <= key < to at revision rev. A nil to is unbounded.
type rangeCount struct {
	rev      int64
	from, to []byte
	count    int64
}

// countCache holds the latest count of each paginated list. Every page reports the number of remaining keys at
// the list's revision, while the index has counts only for the latest revision. Without the cache, a list would
// take quadratic time. Entries need no invalidation, because a published revision never changes. The cache is
// safe for concurrent use, and the zero value is empty.
type countCache struct {
	mu sync.Mutex
	// counts is ordered from the oldest to the newest entry. Entries are immutable.
	counts []*rangeCount
}

// previousPage returns the cached count with the same revision and upper bound that starts closest to from, but
// not after it. It returns nil if there is none.
func (c *countCache) previousPage(rev int64, from, to []byte) (closest *rangeCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.counts {
		isEarlierPage := e.rev == rev && bytes.Equal(e.to, to) && bytes.Compare(e.from, from) <= 0
		if !isEarlierPage {
			continue
		}
		if closest == nil || bytes.Compare(e.from, closest.from) > 0 {
			closest = e
		}
	}
	return closest
}

// replace caches a copy of next in place of previous, which may be nil.
func (c *countCache) replace(previous *rangeCount, next rangeCount) {
	if len(next.from)+len(next.to) > maxCachedCountKeyBytes {
		return
	}
	next.from = bytes.Clone(next.from)
	next.to = bytes.Clone(next.to)
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.counts, previous); i >= 0 || len(c.counts) == maxCachedCounts {
		i = max(i, 0)
		c.counts = slices.Delete(c.counts, i, i+1)
	}
	c.counts = append(c.counts, &next)
}

// countLatestKeys returns the number of keys in a range at the view's latest revision. The caller must hold
// Store.mu.
func (v *readView) countLatestKeys(from, to []byte) int64 {
	if v.stagingWriter != nil {
		return v.store.index.CountLiveKeys(from, to)
	}
	return v.store.index.CountPublishedKeys(from, to)
}

// countOldKeys returns the number of keys in a range at an older revision. It must be called with Store.mu
// read-locked, and releases it.
func (v *readView) countOldKeys(from, to []byte, rev int64, o RangeOptions) (int64, error) {
	if v.stagingWriter != nil || v.readBeforeRev.Main != 0 {
		return v.countVisibleKeys(from, to, rev, o) // the cache holds only whole, published revisions
	}
	cache := &v.store.countCache
	previous := cache.previousPage(rev, from, to)
	var count int64
	var err error
	// Visit the keys since the previous page or the remaining keys, whichever are likely to be fewer. The first
	// case implies from < to. An empty from would be an unbounded upper bound.
	if previous != nil && len(from) > 0 && v.countLatestKeys(previous.from, from) < v.countLatestKeys(from, to) {
		count, err = v.countVisibleKeys(previous.from, from, rev, o)
		count = previous.count - count
	} else {
		count, err = v.countVisibleKeys(from, to, rev, o)
	}
	if err == nil && count > maxKeysPerLock { // a short range is cheap to count again
		cache.replace(previous, rangeCount{rev: rev, from: from, to: to, count: count})
	}
	return count, err
}

// countVisibleKeys counts the keys in a range by visiting them. It must be called with Store.mu read-locked,
// and releases it.
func (v *readView) countVisibleKeys(from, to []byte, rev int64, o RangeOptions) (count int64, err error) {
	walk := chunkedIndexIterator{fromKey: from, toKey: to}
	for {
		more := walk.visitNextChunk(v.store.index, func(id keyindex.KeyID, _ bool) bool {
			if _, ok := v.visibleRevision(id, rev); ok {
				count++
			}
			return true
		})
		v.store.mu.RUnlock()
		if !more {
			return count, nil
		}
		if err := o.checkAborted(); err != nil {
			return 0, err
		}
		v.store.mu.RLock()
	}
}
