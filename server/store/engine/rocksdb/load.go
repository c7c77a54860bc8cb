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

// loadChunkBytes is the size of the chunks in which rows are passed to RocksDB.
const loadChunkBytes = 256 << 10

// BulkLoad writes SST files directly, bypassing the memtables, and ingests them in one step. Each partition
// has its own files and goroutine, because writing the files is most of the work.
func (e *rocksEngine) Load(s engine.Space, parts ...engine.Part) error {
	if err := checkSpace(s); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	l := &bulkLoad{loaders: make([]*partLoader, len(parts))}
	for i := range parts {
		l.loaders[i] = &partLoader{load: l, c: C.ms_load_open(e.h.db, e.h.cfs[s], C.size_t(i))}
	}
	defer l.close()
	if err := l.run(parts); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	e.sizes.expire()
	return nil
}

// bulkLoad is the state of one call to BulkLoad.
type bulkLoad struct {
	loaders []*partLoader
	// failed is set when a part fails, so that the other parts stop early.
	failed atomic.Bool
}

func (l *bulkLoad) close() {
	for _, part := range l.loaders {
		C.ms_load_close(part.c)
	}
}

func (l *bulkLoad) run(parts []engine.Part) error {
	errs := make([]error, len(parts))
	var running sync.WaitGroup
	for i, rows := range parts {
		running.Go(func() {
			if errs[i] = l.loaders[i].fill(rows); errs[i] != nil {
				l.failed.Store(true)
			}
		})
	}
	running.Wait()
	for i, err := range errs {
		if errors.Is(err, errOtherPart) {
			errs[i] = nil
		}
	}
	if err := errors.Join(errs...); err != nil || len(parts) == 0 {
		return err
	}
	all := make([]unsafe.Pointer, len(parts))
	for i, part := range l.loaders {
		all[i] = part.c
	}
	var text *C.char
	C.ms_load_add(&all[0], C.size_t(len(all)), &text)
	return takeError(text)
}

// partLoader writes the SST files of one part.
type partLoader struct {
	load *bulkLoad
	c    unsafe.Pointer
	// chunk buffers the rows to pass to RocksDB next, in the same encoding as scan results.
	chunk []byte
}

// errOtherPart stops a part after another part has failed.
var errOtherPart = errors.New("canceled because another part of the load failed")

func (l *partLoader) fill(rows engine.Part) error {
	l.chunk = make([]byte, 0, loadChunkBytes)
	if err := rows(l.put); err != nil {
		return err
	}
	if err := l.write(); err != nil {
		return err
	}
	var text *C.char
	C.ms_load_end(l.c, &text)
	return takeError(text)
}

func (l *partLoader) put(key, value []byte) error {
	if len(l.chunk) > 0 && len(l.chunk)+rowHeaderBytes+len(key)+len(value) > loadChunkBytes {
		if err := l.write(); err != nil {
			return err
		}
	}
	l.chunk = binary.NativeEndian.AppendUint32(l.chunk, uint32(len(key)))
	l.chunk = binary.NativeEndian.AppendUint32(l.chunk, uint32(len(value)))
	l.chunk = append(append(l.chunk, key...), value...)
	return nil
}

// write passes the buffered chunk to RocksDB.
func (l *partLoader) write() error {
	if l.load.failed.Load() {
		return errOtherPart
	}
	var text *C.char
	C.ms_load_rows(l.c, chars(l.chunk), C.size_t(len(l.chunk)), &text)
	if cap(l.chunk) > loadChunkBytes { // it held a single large row
		l.chunk = make([]byte, 0, loadChunkBytes)
	}
	l.chunk = l.chunk[:0]
	return takeError(text)
}
