//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"errors"
	"fmt"
	"maps"

	"metastore.io/metastore/server/store/engine"
)

// MergeSmallTables merges one run of small SST files in each engine. Rows are written in ascending order, so in a store
// that is never compacted no two files overlap, and RocksDB would keep one file for each flush.
func (b *SharedBudget) MergeSmallTables() error {
	b.mu.Lock()
	engines := maps.Clone(b.openerByEngine)
	b.mu.Unlock()
	var errs []error
	for e, o := range engines {
		switch err := e.mergeSmallTables(); {
		case errors.Is(err, engine.ErrCorrupt) && o.OnLatentCorruption != nil:
			o.OnLatentCorruption(err)
		case err != nil && !e.isClosing.Load():
			errs = append(errs, fmt.Errorf("merge small SST files: %w", err))
		}
	}
	return errors.Join(errs...)
}

func (e *rocksEngine) mergeSmallTables() error {
	if !e.callGate.tryEnter() {
		return nil
	}
	defer e.callGate.leave()
	limits := e.compactionLimits.Load()
	maxBytes := limits.targetFileBytes / 2
	if e.native.volumeFreeBytes() < limits.reservedFreeBytes+maxBytes {
		return nil
	}
	var text *C.char
	C.ms_merge_small_tables(e.native.db, e.native.columnFamilies[engine.RevisionsSpace], C.uint64_t(maxBytes), &text)
	return consumeCError(text)
}
