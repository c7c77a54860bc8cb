//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// bulkLoadChunkBytes is the size of the chunks in which rows are passed to RocksDB.
const bulkLoadChunkBytes = 256 << 10

// BulkLoad writes SST files directly, bypassing the memtables, and ingests them in one step. Each partition
// has its own files and goroutine, because writing the files is most of the work.
func (e *rocksEngine) BulkLoad(s engine.Space, parts ...engine.LoadPartition) error {
	if err := validateSpace(s); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	if !e.callGate.tryEnter() {
		return engine.ErrClosed
	}
	defer e.callGate.leave()
	l := &bulkLoad{partitionLoaders: make([]*partitionLoader, len(parts))}
	for i := range parts {
		l.partitionLoaders[i] = &partitionLoader{
			bulkLoad: l, nativeLoader: C.ms_load_open(e.native.db, e.native.columnFamilies[s], C.size_t(i)),
		}
	}
	defer l.close()
	if err := l.loadPartitions(parts); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	e.sizeCache.invalidate()
	return nil
}

// bulkLoad coordinates the goroutines that write the SST files of one BulkLoad call.
type bulkLoad struct {
	partitionLoaders []*partitionLoader
	// anyPartitionFailed is set when loading one partition fails, so that the other partitions stop early.
	anyPartitionFailed atomic.Bool
}

func (l *bulkLoad) close() {
	for _, part := range l.partitionLoaders {
		C.ms_load_close(part.nativeLoader)
	}
}

func (l *bulkLoad) loadPartitions(parts []engine.LoadPartition) error {
	errs := make([]error, len(parts))
	var running sync.WaitGroup
	for i, rows := range parts {
		running.Go(func() {
			if errs[i] = l.partitionLoaders[i].loadRows(rows); errs[i] != nil {
				l.anyPartitionFailed.Store(true)
			}
		})
	}
	running.Wait()
	for i, err := range errs {
		if errors.Is(err, errOtherPartitionFailed) {
			errs[i] = nil
		}
	}
	if err := errors.Join(errs...); err != nil || len(parts) == 0 {
		return err
	}
	all := make([]unsafe.Pointer, len(parts))
	for i, part := range l.partitionLoaders {
		all[i] = part.nativeLoader
	}
	var text *C.char
	C.ms_load_add(&all[0], C.size_t(len(all)), &text)
	return consumeCError(text)
}

// partitionLoader writes the SST files for one partition of a bulk load.
type partitionLoader struct {
	bulkLoad     *bulkLoad
	nativeLoader unsafe.Pointer
	// pendingRows buffers the rows that have not been passed to RocksDB yet. Each is encoded as key length,
	// value length, key and value.
	pendingRows []byte
}

// errOtherPartitionFailed aborts one partition of a bulk load after another partition has failed.
var errOtherPartitionFailed = errors.New("bulk load canceled because another partition failed")

func (l *partitionLoader) loadRows(rows engine.LoadPartition) error {
	l.pendingRows = make([]byte, 0, bulkLoadChunkBytes)
	if err := rows(l.addRow); err != nil {
		return err
	}
	if err := l.writePendingRows(); err != nil {
		return err
	}
	var text *C.char
	C.ms_load_end(l.nativeLoader, &text)
	return consumeCError(text)
}

func (l *partitionLoader) addRow(key, value []byte) error {
	if len(l.pendingRows) > 0 && len(l.pendingRows)+rowHeaderBytes+len(key)+len(value) > bulkLoadChunkBytes {
		if err := l.writePendingRows(); err != nil {
			return err
		}
	}
	l.pendingRows = binary.NativeEndian.AppendUint32(l.pendingRows, uint32(len(key)))
	l.pendingRows = binary.NativeEndian.AppendUint32(l.pendingRows, uint32(len(value)))
	l.pendingRows = append(append(l.pendingRows, key...), value...)
	return nil
}

// writePendingRows passes the buffered rows to RocksDB's SST file writer and empties the buffer.
func (l *partitionLoader) writePendingRows() error {
	if l.bulkLoad.anyPartitionFailed.Load() {
		return errOtherPartitionFailed
	}
	var text *C.char
	C.ms_load_rows(l.nativeLoader, bytesAsCChars(l.pendingRows), C.size_t(len(l.pendingRows)), &text)
	if cap(l.pendingRows) > bulkLoadChunkBytes { // the buffer grew for one large row, so release it
		l.pendingRows = make([]byte, 0, bulkLoadChunkBytes)
	}
	l.pendingRows = l.pendingRows[:0]
	return consumeCError(text)
}
