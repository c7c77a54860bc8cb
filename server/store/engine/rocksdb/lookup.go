//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync"
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// lookupBuffers holds the reusable buffers of a multi-key lookup. They pass the keys to the C++ shim and
// receive the lengths of the values.
type lookupBuffers struct {
	concatenatedKeys []byte
	keyLengths       []uint32
	valueLengths     []int64
}

var lookupBuffersPool = sync.Pool{New: func() any { return &lookupBuffers{} }}

func (l *lookupBuffers) setKeys(keys [][]byte) {
	l.concatenatedKeys, l.keyLengths = l.concatenatedKeys[:0], l.keyLengths[:0]
	for _, k := range keys {
		l.concatenatedKeys = append(l.concatenatedKeys, k...)
		l.keyLengths = append(l.keyLengths, uint32(len(k)))
	}
	if cap(l.valueLengths) < len(keys) {
		l.valueLengths = make([]int64, len(keys))
	}
	l.valueLengths = l.valueLengths[:len(keys)]
}

// minKeysForIteratorLookup is the minimum number of keys for which getMany tries to read them with an
// iterator before it falls back to point lookups.
const minKeysForIteratorLookup = 16

// getMany sets values[i] to the value of keys[i], as Reader.GetMany does.
func (h *nativeDB) getMany(s engine.Space, at nativeSnapshot, keys, values [][]byte, mem *engine.ScratchAllocator) (done int, err error) {
	l := lookupBuffersPool.Get().(*lookupBuffers)
	defer lookupBuffersPool.Put(l)
	if len(keys) >= minKeysForIteratorLookup {
		var bytes int
		if done, bytes, err = h.getByIterator(l, s, at, keys, values, mem); err != nil || bytes >= engine.MaxGetManyBytes {
			return done, err
		}
	}
	if done == len(keys) {
		return done, nil
	}
	n, err := h.multiGet(l, s, at, keys[done:], values[done:], mem)
	return done + n, err
}

// multiGet does a point lookup for each key, until the values total about engine.MaxGetManyBytes, and returns
// the number of keys that it looked up. The values share one allocation.
func (h *nativeDB) multiGet(
	l *lookupBuffers, s engine.Space, at nativeSnapshot, keys, values [][]byte, mem *engine.ScratchAllocator,
) (done int, err error) {
	l.setKeys(keys)
	var text *C.char
	found := C.ms_get(h.db, h.columnFamilies[s], unsafe.Pointer(at), bytesAsCChars(l.concatenatedKeys),
		(*C.uint32_t)(unsafe.SliceData(l.keyLengths)), C.size_t(len(keys)), engine.MaxGetManyBytes,
		(*C.int64_t)(unsafe.SliceData(l.valueLengths)), &text)
	if text != nil {
		return 0, consumeCError(text)
	}
	total, lens := int64(0), l.valueLengths
	for i, n := range lens {
		if n == C.MS_NOT_READ {
			lens = lens[:i]
			break
		}
		total += max(n, 0)
	}
	all := mem.Alloc(int(total))
	C.ms_take(found, bytesAsCChars(all))
	splitValues(all, lens, values)
	return len(lens), nil
}

// splitValues cuts the concatenated values in all into the elements of values, using the lengths in lens, and
// returns their total length. A negative length means that the key does not exist, and yields a nil value.
func splitValues(all []byte, lens []int64, values [][]byte) (sum int) {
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
	// initialIteratorBufferBytes is the size of the first buffer into which getByIterator reads values. Later
	// buffers may grow up to maxIteratorBufferBytes. The cap is needed because a caller that retains one
	// value keeps its whole buffer in memory.
	initialIteratorBufferBytes = 2 << 10
	maxIteratorBufferBytes     = 1 << 20
)

// getByIterator looks up keys with an iterator as long as they are ascending and close together, up to
// engine.MaxGetManyBytes. It returns the number of keys that it looked up and the total size of their values.
func (h *nativeDB) getByIterator(
	l *lookupBuffers, s engine.Space, at nativeSnapshot, keys, values [][]byte, mem *engine.ScratchAllocator,
) (done, bytes int, err error) {
	size := initialIteratorBufferBytes
	for done < len(keys) && bytes < engine.MaxGetManyBytes {
		l.setKeys(keys[done:])
		buf := mem.Alloc(size)
		var text *C.char
		var need C.size_t
		n := int(C.ms_walk(h.db, h.columnFamilies[s], unsafe.Pointer(at), bytesAsCChars(l.concatenatedKeys),
			(*C.uint32_t)(unsafe.SliceData(l.keyLengths)), C.size_t(len(l.keyLengths)), bytesAsCChars(buf), C.size_t(len(buf)),
			(*C.int64_t)(unsafe.SliceData(l.valueLengths)), &need, &text))
		if text != nil {
			return done, bytes, consumeCError(text)
		}
		used := splitValues(buf, l.valueLengths[:n], values[done:])
		done, bytes = done+n, bytes+used
		if need == 0 {
			break
		}
		// Size the next buffer on the assumption that the remaining values are about as large as those read
		// so far, plus a margin of 1/16.
		each := max(used/max(n, 1), int(need))
		size = max(int(need), min(maxIteratorBufferBytes, (len(keys)-done)*(each+each/16+1)))
	}
	return done, bytes, nil
}
