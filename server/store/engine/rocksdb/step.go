//go:build rocksdb

package rocksdb

// #include <stdlib.h>
// #include "shim.h"
import "C"

import (
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// ScanStep implements engine.Engine. RocksDB has to skip over deleted rows until their SST files are
// compacted, which costs as much as reading them.
func (e *rocksEngine) ScanStep(s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error) (next []byte, err error) {
	if err := checkSpace(s); err != nil {
		return nil, err
	}
	if !e.gate.enter() {
		return nil, engine.ErrClosed
	}
	defer e.gate.leave()
	if to != nil && string(from) >= string(to) {
		return nil, nil
	}
	pooled := scanBuffers.Get().(*[]byte)
	defer scanBuffers.Put(pooled)
	for buf, bytes := *pooled, 0; ; {
		part, examined, err := e.h.scanStep(s, from, to, buf, maxRows)
		if err != nil {
			return nil, err
		}
		rest := buf
		for range part.rows {
			var key, value []byte
			key, value, rest = cutRow(rest)
			if err := fn(key, value); err != nil {
				return nil, err
			}
			bytes += len(key) + len(value)
		}
		maxRows -= examined
		if from = part.next; from == nil || maxRows <= 0 || bytes >= engine.MaxScanStepBytes {
			return from, nil
		}
		if part.neededBytes > len(buf) {
			buf = make([]byte, part.neededBytes)
		}
	}
}

// scanStepResult is the result of one call to scanStep.
type scanStepResult struct {
	rows int
	// next is the key to resume from, or nil at the end. neededBytes is the size of its row if that did not
	// fit in the buffer, and 0 otherwise.
	next        []byte
	neededBytes int
}

// scanStep reads rows into buf and also returns the number of rows that it examined.
func (h *handle) scanStep(s engine.Space, from, to, buf []byte, maxLooks int) (r scanStepResult, examined int, err error) {
	toChars := chars(to)
	if to == nil {
		toChars = nil
	}
	var next, text *C.char
	var nextLen, need C.size_t
	looks := C.size_t(max(maxLooks, 1))
	r.rows = int(C.ms_scan_step(h.db, h.cfs[s], chars(from), C.size_t(len(from)), toChars, C.size_t(len(to)),
		chars(buf), C.size_t(len(buf)), &looks, &need, &next, &nextLen, &text))
	if next != nil {
		r.next = C.GoBytes(unsafe.Pointer(next), C.int(nextLen))
		C.free(unsafe.Pointer(next))
	}
	r.neededBytes = int(need)
	return r, int(looks), takeError(text)
}
