package lease

import (
	"cmp"
	"container/heap"
)

// expiryQueue is a min-heap of leases ordered by nextCheckAt. A renewal does not touch it: the lease is
// repositioned when nextCheckAt arrives, which is at most once per TTL. A timing wheel was rejected because it
// rounds deadlines. Entries record their heap index, so that a revoked lease can be removed.
type expiryQueue struct {
	// entries is a heap. Invariant: entries[i].heapIndex == i.
	entries []*leaseEntry
}

func (d *expiryQueue) push(e *leaseEntry) { heap.Push(d, e) }

func (d *expiryQueue) fix(e *leaseEntry) { heap.Fix(d, int(e.heapIndex)) }

func (d *expiryQueue) remove(e *leaseEntry) { heap.Remove(d, int(e.heapIndex)) }

// peek returns the entry with the earliest nextCheckAt, or nil if the queue is empty.
func (d *expiryQueue) peek() *leaseEntry {
	if len(d.entries) == 0 {
		return nil
	}
	return d.entries[0]
}

// The following methods implement heap.Interface.

func (d *expiryQueue) Len() int { return len(d.entries) }

func (d *expiryQueue) Less(i, j int) bool {
	a, b := d.entries[i], d.entries[j]
	return cmp.Or(a.nextCheckAt.Compare(b.nextCheckAt), cmp.Compare(a.ID, b.ID)) < 0
}

func (d *expiryQueue) Swap(i, j int) {
	d.entries[i], d.entries[j] = d.entries[j], d.entries[i]
	d.entries[i].heapIndex = int32(i)
	d.entries[j].heapIndex = int32(j)
}

// Push appends a *leaseEntry.
func (d *expiryQueue) Push(x any) {
	e := x.(*leaseEntry)
	e.heapIndex = int32(len(d.entries))
	d.entries = append(d.entries, e)
}

// Pop removes the last entry.
func (d *expiryQueue) Pop() any {
	last := len(d.entries) - 1
	e := d.entries[last]
	d.entries[last] = nil
	d.entries = d.entries[:last]
	return e
}
