package mvcc

import (
	"bytes"
	"slices"
	"sort"
)

// KeyRange is the range From <= key < To. A nil To is unbounded.
type KeyRange struct{ From, To []byte }

// KeySet is a set of keys, as ascending ranges that do not overlap.
type KeySet struct{ ranges []KeyRange }

// NewKeySet returns the union of ranges, and takes ownership of the slice.
func NewKeySet(ranges ...KeyRange) *KeySet {
	slices.SortFunc(ranges, func(a, b KeyRange) int { return bytes.Compare(a.From, b.From) })
	merged := ranges[:0]
	for _, r := range ranges {
		last := len(merged) - 1
		switch {
		case last < 0 || merged[last].endsBefore(r.From):
			merged = append(merged, r)
		case r.To == nil || merged[last].endsBefore(r.To):
			merged[last].To = r.To
		}
	}
	return &KeySet{merged}
}

// Contains reports whether key is in the set.
func (s *KeySet) Contains(key []byte) bool {
	i := sort.Search(len(s.ranges), func(i int) bool { return !s.ranges[i].endsBefore(key) })
	return i < len(s.ranges) && bytes.Compare(s.ranges[i].From, key) <= 0
}

// endsBefore reports whether all keys of the range are less than key.
func (r KeyRange) endsBefore(key []byte) bool { return r.To != nil && bytes.Compare(r.To, key) <= 0 }
