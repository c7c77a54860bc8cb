//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"math/rand/v2"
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
	l.concatenatedKeys = l.concatenatedKeys[:0]
	l.keyLengths = l.keyLengths[:0]
	for _, k := range keys {
		l.concatenatedKeys = append(l.concatenatedKeys, k...)
		l.keyLengths = append(l.keyLengths, uint32(len(k)))
	}
	if cap(l.valueLengths) < len(keys) {
		l.valueLengths = make([]int64, len(keys))
	}
	l.valueLengths = l.valueLengths[:len(keys)]
}

const (
	// minKeysForIteratorLookup is the minimum number of keys for which getMany chooses how to read them. Fewer
	// keys are always read with point lookups.
	minKeysForIteratorLookup = 16
	// largeRowReadsPerCacheFill is how many reads of many large rows there are for each one that fills the block
	// cache. Each such row has its own block, so a list that exceeds the cache would replace all of it without a
	// hit, and allocating and evicting the blocks takes a sixth of its time. Filling the cache at random still
	// admits the rows of a list that is repeated, and the indexes and filters, which newer RocksDB releases do
	// not cache for a read without fill_cache. See bimodal insertion in https://doi.org/10.1145/1250662.1250709.
	largeRowReadsPerCacheFill = 16
)

// getMany sets values[i] to the value of keys[i], as Reader.GetMany does.
func (h *nativeDB) getMany(s engine.Space, at nativeSnapshot, keys, values [][]byte, mem *engine.ScratchAllocator) (done int, err error) {
	l := lookupBuffersPool.Get().(*lookupBuffers)
	defer lookupBuffersPool.Put(l)
	bytes := 0
	fillCache := true
	if len(keys) >= minKeysForIteratorLookup {
		// The first row is a sample. An iterator does not pay off for large rows, which share no blocks.
		sampleBytes, err := h.multiGet(l, s, at, keys[:1], values[:1], true, mem)
		if err != nil {
			return 0, err
		}
		if sampleBytes >= C.MS_LARGE_ROW_BYTES {
			done = 1
			bytes = sampleBytes
			fillCache = rand.IntN(largeRowReadsPerCacheFill) == 0
		} else if done, bytes, err = h.getByIterator(l, s, at, keys, values, mem); err != nil {
			return done, err
		}
	}
	for done < len(keys) && bytes < engine.MaxGetManyBytes {
		end := min(done+C.MS_MAX_GET_KEYS, len(keys))
		n, err := h.multiGet(l, s, at, keys[done:end], values[done:end], fillCache, mem)
		if err != nil {
			return done, err
		}
		done = end
		bytes += n
	}
	return done, nil
}

// multiGet does a point lookup for each of at most MS_MAX_GET_KEYS keys, and returns the total size of the
// values. The values share one allocation.
func (h *nativeDB) multiGet(
	l *lookupBuffers, s engine.Space, at nativeSnapshot, keys, values [][]byte, fillCache bool, mem *engine.ScratchAllocator,
) (bytes int, err error) {
	l.setKeys(keys)
	var text *C.char
	var fill C.int
	if fillCache {
		fill = 1
	}
	found := C.ms_get(h.db, h.columnFamilies[s], unsafe.Pointer(at), bytesAsCChars(l.concatenatedKeys),
		(*C.uint32_t)(unsafe.SliceData(l.keyLengths)), C.size_t(len(keys)), fill,
		(*C.int64_t)(unsafe.SliceData(l.valueLengths)), &text)
	if text != nil {
		return 0, consumeCError(text)
	}
	for _, n := range l.valueLengths {
		bytes += int(max(n, 0))
	}
	all := mem.Alloc(bytes)
	C.ms_take(found, bytesAsCChars(all))
	return splitValues(all, l.valueLengths, values), nil
}

// splitValues cuts the concatenated values in all into the elements of values, using the lengths in lens, and
// returns their total length. A negative length means that the key does not exist, and yields a nil value.
func splitValues(all []byte, lens []int64, values [][]byte) (sum int) {
	for i, n := range lens {
		if n < 0 {
			values[i] = nil
			continue
		}
		values[i] = all[:n:n]
		all = all[n:]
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
		done += n
		bytes += used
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
