package keyindex

import (
	"bytes"
	"cmp"
	"slices"
)

// sortItem refers to a row that is being sorted. abbreviatedKey holds the eight bytes of the row's key that
// the current pass compares.
type sortItem struct {
	abbreviatedKey uint64
	rowIndex       uint32
}

// minRowsForRadixSort is the number of rows from which a radix sort beats a comparison sort.
const minRowsForRadixSort = 128

// sort sorts rows by key, and rows of the same key by revision. All keys must have a common prefix of length
// skip. It compares eight bytes at a time, starting where the keys first differ.
func (r *sortRun) sort(part []sortItem, skip int) {
	if len(part) < 2 {
		return
	}
	skip = r.commonPrefixLen(part, skip)
	for i := range part {
		part[i].abbreviatedKey = abbreviateKey(r.keyOfRow(part[i].rowIndex), skip)
	}
	if len(part) >= minRowsForRadixSort {
		r.radixSort(part)
	} else {
		slices.SortFunc(part, func(a, b sortItem) int {
			return cmp.Or(cmp.Compare(a.abbreviatedKey, b.abbreviatedKey), cmp.Compare(a.rowIndex, b.rowIndex))
		})
	}
	if part[0].abbreviatedKey == part[len(part)-1].abbreviatedKey {
		// The abbreviated keys cannot order these rows: the full keys are equal, or differ only in the number
		// of trailing zero bytes.
		slices.SortStableFunc(part, func(a, b sortItem) int { return bytes.Compare(r.keyOfRow(a.rowIndex), r.keyOfRow(b.rowIndex)) })
		return
	}
	for len(part) > 0 {
		n := 1
		for n < len(part) && part[n].abbreviatedKey == part[0].abbreviatedKey {
			n++
		}
		r.sort(part[:n], skip)
		part = part[n:]
	}
}

// radixSort stably sorts items by abbreviated key. It skips byte positions that are equal in all items.
func (r *sortRun) radixSort(part []sortItem) {
	var differ uint64
	for i := range part {
		differ |= part[i].abbreviatedKey ^ part[0].abbreviatedKey
	}
	r.radixSortScratch = slices.Grow(r.radixSortScratch[:0], len(part))
	from, to := part, r.radixSortScratch[:len(part)]
	for shift := 0; shift < 64; shift += 8 {
		if byte(differ>>shift) == 0 {
			continue
		}
		var at [256]int
		for i := range from {
			at[byte(from[i].abbreviatedKey>>shift)]++
		}
		next := 0
		for b, n := range at {
			at[b] = next
			next += n
		}
		for _, h := range from {
			b := byte(h.abbreviatedKey >> shift)
			to[at[b]] = h
			at[b]++
		}
		from, to = to, from
	}
	if &from[0] != &part[0] {
		copy(part, from)
	}
}

// commonPrefixLen returns the length of the common prefix of the rows' keys, which is known to be at least
// skip.
func (r *sortRun) commonPrefixLen(part []sortItem, skip int) int {
	first := r.keyOfRow(part[0].rowIndex)
	for i := 1; i < len(part) && len(first) > skip; i++ {
		first = first[:commonPrefixLen(first, r.keyOfRow(part[i].rowIndex))]
	}
	return len(first)
}
