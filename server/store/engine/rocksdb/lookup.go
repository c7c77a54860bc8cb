//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync"
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// lookup has the memory in which keys are passed to the shim and lengths returned.
type lookup struct {
	keys   []byte
	lens   []uint32
	values []int64
}

var lookups = sync.Pool{New: func() any { return &lookup{} }}

func (l *lookup) set(keys [][]byte) {
	l.keys, l.lens = l.keys[:0], l.lens[:0]
	for _, k := range keys {
		l.keys = append(l.keys, k...)
		l.lens = append(l.lens, uint32(len(k)))
	}
	if cap(l.values) < len(keys) {
		l.values = make([]int64, len(keys))
	}
	l.values = l.values[:len(keys)]
}

// walkKeys is the least number of keys for which get tries a walk first.
const walkKeys = 16

// get sets values[i] to the value of keys[i], as Reader.GetMany does.
func (h *handle) get(s engine.Space, at view, keys, values [][]byte, mem *engine.Scratch) (done int, err error) {
	l := lookups.Get().(*lookup)
	defer lookups.Put(l)
	if len(keys) >= walkKeys {
		var bytes int
		if done, bytes, err = h.walk(l, s, at, keys, values, mem); err != nil || bytes >= engine.ManyBytes {
			return done, err
		}
	}
	if done == len(keys) {
		return done, nil
	}
	n, err := h.find(l, s, at, keys[done:], values[done:], mem)
	return done + n, err
}

// find looks up each key by itself, and returns how many it has looked up. The values share an
// allocation.
func (h *handle) find(l *lookup, s engine.Space, at view, keys, values [][]byte, mem *engine.Scratch) (done int, err error) {
	l.set(keys)
	var text *C.char
	found := C.ms_get(h.db, h.cfs[s], unsafe.Pointer(at), chars(l.keys),
		(*C.uint32_t)(unsafe.SliceData(l.lens)), C.size_t(len(keys)), engine.ManyBytes, (*C.int64_t)(unsafe.SliceData(l.values)), &text)
	if text != nil {
		return 0, takeError(text)
	}
	total, lens := int64(0), l.values
	for i, n := range lens {
		if n == C.MS_NOT_READ {
			lens = lens[:i]
			break
		}
		total += max(n, 0)
	}
	all := mem.Take(int(total))
	C.ms_take(found, chars(all))
	cutValues(all, lens, values)
	return len(lens), nil
}

// cutValues divides all among the values by their lengths, and returns the sum of these. A
// value with a negative length does not exist.
func cutValues(all []byte, lens []int64, values [][]byte) (sum int) {
	for i, n := range lens {
		if n < 0 {
			values[i] = nil
			continue
		}
		values[i], all = all[:n:n], all[n:]
		sum += int(n)
	}
	return sum
}

const (
	// firstWalkBytes is the size of the first buffer for the values of a walk. The values that
	// fit tell how large the next buffer has to be. It has at most maxWalkBytes, since whoever
	// keeps one value keeps the whole buffer in memory.
	firstWalkBytes = 2 << 10
	maxWalkBytes   = 1 << 20
)

// walk looks up keys with an iterator as long as they ascend and are close together, up to
// engine.ManyBytes. It returns how many keys it has looked up, and the bytes of their values.
func (h *handle) walk(l *lookup, s engine.Space, at view, keys, values [][]byte, mem *engine.Scratch) (done, bytes int, err error) {
	size := firstWalkBytes
	for done < len(keys) && bytes < engine.ManyBytes {
		l.set(keys[done:])
		buf := mem.Take(size)
		var text *C.char
		var need C.size_t
		n := int(C.ms_walk(h.db, h.cfs[s], unsafe.Pointer(at), chars(l.keys),
			(*C.uint32_t)(unsafe.SliceData(l.lens)), C.size_t(len(l.lens)), chars(buf), C.size_t(len(buf)),
			(*C.int64_t)(unsafe.SliceData(l.values)), &need, &text))
		if text != nil {
			return done, bytes, takeError(text)
		}
		used := cutValues(buf, l.values[:n], values[done:])
		done, bytes = done+n, bytes+used
		if need == 0 {
			break
		}
		// The rest probably has values like these. Add a sixteenth for larger ones.
		each := max(used/max(n, 1), int(need))
		size = max(int(need), min(maxWalkBytes, (len(keys)-done)*(each+each/16+1)))
	}
	return done, bytes, nil
}
