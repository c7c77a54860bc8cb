//go:build rocksdb

package rocksdb

// RocksDB is opened and configured through grocksdb, but rows are read and written through a small C++ shim
// (shim.cc). The C API of RocksDB 7.8 cannot flush several column families atomically, which this engine
// needs for crash safety. It also needs several cgo calls and copies per row, whereas one shim call can
// handle many rows.

// #cgo CXXFLAGS: -std=c++20 -O2
// #include <stdlib.h>
// #include "shim.h"
import "C"

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"metastore.io/metastore/server/store/engine"
)

// Version returns the version of the linked RocksDB library, such as "9.10.0".
func Version() string {
	text := C.ms_version()
	defer C.free(unsafe.Pointer(text))
	return C.GoString(text)
}

// nativeDB holds the C pointers of the database and its column families, for calls into the C++ wrapper in
// shim.cc.
type nativeDB struct {
	db *C.rocksdb_t
	// columnFamilies holds the column family of each engine.Space, followed by RocksDB's default column
	// family. Every flush includes all of them, because RocksDB 7.8 can crash when consecutive flushes cover
	// different numbers of column families.
	columnFamilies [engine.SpaceCount + 1]*C.rocksdb_column_family_handle_t
	writeBarrier   writeBarrier
}

// writeBarrier blocks writes while a manual compaction starts its flush, so that the flush never persists
// only part of a batch. It points to a Writers object in shim.cc.
type writeBarrier unsafe.Pointer

// newWriteBarrier creates a writeBarrier and registers it in opts. The database that is then opened with opts
// owns it.
func newWriteBarrier(opts *grocksdb.Options) (writeBarrier, error) {
	c := (*C.rocksdb_options_t)(extractCPointer(opts))
	if c == nil {
		return nil, errors.New("grocksdb.Options has no field named c")
	}
	return writeBarrier(C.ms_writers(c)), nil
}

// newNativeDB extracts the C pointers from unexported fields of the grocksdb objects. The database is still
// closed through grocksdb.
func newNativeDB(db *grocksdb.DB, cfs []*grocksdb.ColumnFamilyHandle, w writeBarrier) (h nativeDB, err error) {
	h.writeBarrier = w
	if h.db = (*C.rocksdb_t)(extractCPointer(db)); h.db == nil {
		return h, errors.New("grocksdb.DB has no field named c")
	}
	for i, cf := range append(cfs[1:len(cfs):len(cfs)], cfs[0]) {
		if h.columnFamilies[i] = (*C.rocksdb_column_family_handle_t)(extractCPointer(cf)); h.columnFamilies[i] == nil {
			return h, errors.New("grocksdb.ColumnFamilyHandle has no field named c")
		}
	}
	return h, nil
}

// extractCPointer returns the underlying C pointer of a grocksdb object, which grocksdb keeps in an
// unexported field named c. It returns nil if there is no such field.
func extractCPointer(v any) unsafe.Pointer {
	f := reflect.ValueOf(v).Elem().FieldByName("c")
	if !f.IsValid() || f.Kind() != reflect.Pointer {
		return nil
	}
	return f.UnsafePointer()
}

// nativeSnapshot points to a RocksDB snapshot. A read with a nil nativeSnapshot sees the latest state.
type nativeSnapshot unsafe.Pointer

// consumeCError converts a C error string to a Go error and frees the string.
func consumeCError(text *C.char) error {
	if text == nil {
		return nil
	}
	defer C.free(unsafe.Pointer(text))
	return wrapCorruptionError(errors.New(C.GoString(text)))
}

// wrapCorruptionError returns an error that also wraps engine.ErrCorrupt if err is a RocksDB corruption
// error. It returns any other error unchanged.
func wrapCorruptionError(err error) error {
	if err != nil && strings.HasPrefix(err.Error(), "Corruption:") {
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return err
}

func bytesAsCChars(b []byte) *C.char { return (*C.char)(unsafe.Pointer(unsafe.SliceData(b))) }

func (h *nativeDB) writeBatch(rep []byte) error {
	var text *C.char
	C.ms_write(h.db, unsafe.Pointer(h.writeBarrier), bytesAsCChars(rep), C.size_t(len(rep)), &text)
	scheduleArenaBlockRelease()
	return consumeCError(text)
}

func (h *nativeDB) flush() error {
	var text *C.char
	C.ms_flush(h.db, &h.columnFamilies[0], C.size_t(len(h.columnFamilies)), &text)
	scheduleArenaBlockRelease()
	return consumeCError(text)
}

func (h *nativeDB) verifyChecksums() error {
	var text *C.char
	C.ms_verify(h.db, &text)
	return consumeCError(text)
}

// compactionResult is the outcome of a manual compaction.
type compactionResult int

const (
	// compactionCanceled means that the compaction was stopped because the volume's free space fell below the
	// required minimum.
	compactionCanceled compactionResult = C.MS_CANCELED
	// compactionOutOfSpace means that RocksDB ran out of space, in this or an earlier compaction.
	compactionOutOfSpace compactionResult = C.MS_REFUSED
)

func (h *nativeDB) compact(s engine.Space, reserve int64) (compactionResult, error) {
	var text *C.char
	end := C.ms_compact(h.db, unsafe.Pointer(h.writeBarrier), &h.columnFamilies[0], C.size_t(len(h.columnFamilies)), C.size_t(s),
		C.uint64_t(reserve), &text)
	return compactionResult(end), consumeCError(text)
}

func (h *nativeDB) cancelCompactions() { C.ms_cancel_compactions(h.db) }

// volumeFreeBytes returns the free space of the volume.
func (h *nativeDB) volumeFreeBytes() int64 {
	return int64(min(uint64(C.ms_free_space(h.db)), math.MaxInt64))
}

// tableSizes returns the sizes of a column family's SST files, or none if they cannot be read. maxIndexBytes is the
// largest size of one file's index and filter.
func (h *nativeDB) tableSizes(s engine.Space) (sizes []tableSize, maxIndexBytes int64) {
	var count C.size_t
	array := C.ms_table_sizes(h.db, h.columnFamilies[s], &count)
	defer C.free(unsafe.Pointer(array))
	sizes = make([]tableSize, count)
	for i, t := range unsafe.Slice(array, count) {
		sizes[i] = tableSize{rawBytes: int64(t.raw), storedBytes: int64(t.stored)}
		maxIndexBytes = max(maxIndexBytes, int64(t.index))
	}
	return sizes, maxIndexBytes
}

func (h *nativeDB) newSnapshot() nativeSnapshot       { return nativeSnapshot(C.ms_snapshot(h.db)) }
func (h *nativeDB) releaseSnapshot(at nativeSnapshot) { C.ms_release(h.db, unsafe.Pointer(at)) }

// chunkedIterator reads rows in chunks, with one cgo call per chunk.
type chunkedIterator struct {
	nativeIterator unsafe.Pointer
	chunkBuffer    *[]byte
}

const (
	// scanBufferBytes is the size of a scan's chunk buffer. A larger row gets its own buffer.
	scanBufferBytes = 64 << 10
	// A scan first fetches firstScanChunkRows rows per cgo call, because many scans stop early, and then
	// fetches more each time, up to maxScanChunkRows.
	firstScanChunkRows, maxScanChunkRows = 8, 1024

	rowHeaderBytes = 8
)

var scanBufferPool = sync.Pool{New: func() any { b := make([]byte, scanBufferBytes); return &b }}

func (h *nativeDB) newChunkedIterator(s engine.Space, at nativeSnapshot, from, to []byte) *chunkedIterator {
	toChars := bytesAsCChars(to)
	if to == nil {
		toChars = nil
	}
	return &chunkedIterator{
		nativeIterator: C.ms_scan_open(h.db, h.columnFamilies[s], unsafe.Pointer(at),
			bytesAsCChars(from), C.size_t(len(from)), toChars, C.size_t(len(to))),
		chunkBuffer: scanBufferPool.Get().(*[]byte),
	}
}

func (s *chunkedIterator) close() {
	C.ms_scan_close(s.nativeIterator)
	scanBufferPool.Put(s.chunkBuffer)
}

// forEachRow calls fn for the remaining rows of the scan.
func (s *chunkedIterator) forEachRow(fn func(key, value []byte) (bool, error)) error {
	buf := *s.chunkBuffer
	for limit := firstScanChunkRows; ; limit = min(4*limit, maxScanChunkRows) {
		var text *C.char
		var need C.size_t
		rows := int(C.ms_scan_next(s.nativeIterator, bytesAsCChars(buf), C.size_t(len(buf)), C.size_t(limit), &need, &text))
		rest := buf
		for range rows {
			var key, value []byte
			key, value, rest = decodeFirstRow(rest)
			if more, err := fn(key, value); err != nil || !more {
				if text != nil {
					C.free(unsafe.Pointer(text))
				}
				return err
			}
		}
		if text != nil || need == 0 {
			return consumeCError(text)
		}
		if int(need) > len(buf) {
			buf = make([]byte, need)
		}
	}
}

func decodeFirstRow(b []byte) (key, value, rest []byte) {
	k := rowHeaderBytes + int(binary.NativeEndian.Uint32(b))
	v := k + int(binary.NativeEndian.Uint32(b[4:]))
	return b[rowHeaderBytes:k:k], b[k:v:v], b[v:]
}

// scan reads the latest rows in [from, to).
func (h *nativeDB) scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	sc := h.newChunkedIterator(s, nil, from, to)
	defer sc.close()
	return sc.forEachRow(fn)
}
