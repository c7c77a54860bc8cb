package keyindex

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Keys with long common prefixes, keys that differ only in trailing zeros, and keys that are prefixes of
// others sort as with bytes.Compare.
func TestSortOfRun(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 7))
	keys := [][]byte{nil, {0}, {0, 0}, make([]byte, 8), make([]byte, 9), make([]byte, 40)}
	for i := range 3000 {
		key := bytes.Repeat([]byte("/same"), rnd.IntN(5))
		for range rnd.IntN(12) {
			key = append(key, byte(rnd.IntN(3)))
		}
		keys = append(keys, key, fmt.Appendf(nil, "/registry/pods/%d/%d", i%7, i), append(bytes.Clone(key), make([]byte, i%10)...))
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	var r sortRun
	part := make([]sortItem, len(keys))
	for i, at := range rnd.Perm(len(keys)) {
		part[i].rowIndex = uint32(i)
		r.concatenatedKeys = append(r.concatenatedKeys, keys[at]...)
		r.rows = append(r.rows, sortRunRow{keyEndOffset: len(r.concatenatedKeys)})
	}
	r.sort(part, 0)
	for i, key := range keys {
		if got := r.keyOfRow(part[i].rowIndex); !bytes.Equal(got, key) {
			t.Fatalf("key %d is %q, want %q", i, got, key)
		}
	}
}
