//go:build rocksdb

package rocksdb

// #include <stdlib.h>
// #include "shim.h"
import "C"

import (
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// ScanBounded implements engine.Engine. RocksDB has to skip over deleted rows until their SST files are
// compacted, which costs as much as reading them.
func (e *rocksEngine) ScanBounded(s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error) (next []byte, err error) {
	if err := validateSpace(s); err != nil {
		return nil, err
	}
	if !e.callGate.tryEnter() {
		return nil, engine.ErrClosed
	}
	defer e.callGate.leave()
	if to != nil && string(from) >= string(to) {
		return nil, nil
	}
	pooled := scanBufferPool.Get().(*[]byte)
	defer scanBufferPool.Put(pooled)
	for buf, bytes := *pooled, 0; ; {
		part, examined, err := e.native.scanBounded(s, from, to, buf, maxRows)
		if err != nil {
			return nil, err
		}
		rest := buf
		for range part.rowCount {
			var key, value []byte
			key, value, rest = decodeFirstRow(rest)
			if err := fn(key, value); err != nil {
				return nil, err
			}
			bytes += len(key) + len(value)
		}
		maxRows -= examined
		if from = part.resumeKey; from == nil || maxRows <= 0 || bytes >= engine.MaxBoundedScanBytes {
			return from, nil
		}
		if part.oversizedRowBytes > len(buf) {
			buf = make([]byte, part.oversizedRowBytes)
		}
	}
}

// boundedScanResult says how many rows scanBounded copied, and where the scan continues.
type boundedScanResult struct {
	rowCount int
	// resumeKey is the key at which the scan continues, or nil if the scan is complete.
	resumeKey []byte
	// oversizedRowBytes is the size of the row at resumeKey if that row did not fit in the buffer, and 0
	// otherwise.
	oversizedRowBytes int
}

// scanBounded copies rows in [from, to) into buf until buf is full or it has examined maxRows rows. It also
// returns the number of rows examined, including the deleted rows that it skipped.
func (h *nativeDB) scanBounded(s engine.Space, from, to, buf []byte, maxRows int) (r boundedScanResult, examined int, err error) {
	toChars := bytesAsCChars(to)
	if to == nil {
		toChars = nil
	}
	var next, text *C.char
	var nextLen, need C.size_t
	looks := C.size_t(max(maxRows, 1))
	r.rowCount = int(C.ms_scan_step(h.db, h.columnFamilies[s], bytesAsCChars(from), C.size_t(len(from)), toChars, C.size_t(len(to)),
		bytesAsCChars(buf), C.size_t(len(buf)), &looks, &need, &next, &nextLen, &text))
	if next != nil {
		r.resumeKey = C.GoBytes(unsafe.Pointer(next), C.int(nextLen))
		C.free(unsafe.Pointer(next))
	}
	r.oversizedRowBytes = int(need)
	return r, int(looks), consumeCError(text)
}
