//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"errors"
	"fmt"
	"time"

	"github.com/linxGnu/grocksdb"

	"metastore.io/metastore/server/store/engine"
)

// minFreeBytesDuringDefrag is the minimum disk space that defragmentation leaves free, except on a very small
// volume.
const minFreeBytesDuringDefrag = 16 << 20

// noSpaceRecoveryTimeout is how long Defragment waits for RocksDB to accept compactions again after the
// volume was full. RocksDB rechecks the free space every five seconds.
const noSpaceRecoveryTimeout = 10 * time.Second

// errRecoveringFromNoSpace means that RocksDB still refuses to compact after running out of space.
var errRecoveringFromNoSpace = fmt.Errorf("%w: RocksDB has not yet recovered from a full volume", engine.ErrNoSpace)

// Defragment rewrites all SST files without the deleted rows. It needs space for the new files in addition to
// the old ones. It does not start if there is too little, and it stops early if the space is used up in the
// meantime, because a full volume would stop the member.
func (e *rocksEngine) Defragment(rowBytes int64) error {
	if !e.callGate.tryEnter() {
		return engine.ErrClosed
	}
	defer e.callGate.leave()
	defer e.sizeCache.invalidate()
	for deadline := time.Now().Add(noSpaceRecoveryTimeout); ; {
		err := e.compactAll(rowBytes)
		if !errors.Is(err, errRecoveringFromNoSpace) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond) // wait before retrying
	}
}

// compactAll runs one manual compaction of all rows.
func (e *rocksEngine) compactAll(rowBytes int64) error {
	e.sizeCache.invalidate()
	size := e.sizeCache.get()
	p := e.compactionLimits.Load()
	// Add 25%, because RocksDB rewrites whole SST files and so may exceed its limit.
	maxRewriteBytes := p.maxCompactionBytes + p.maxCompactionBytes/4
	need := min(size.toSpaceUsage(rowBytes).UsedBytes, maxRewriteBytes) + size.memtableBytes
	reserve := min(minFreeBytesDuringDefrag+need/8, p.reservedFreeBytes)
	if free := e.native.volumeFreeBytes(); free < need+reserve {
		return noSpaceError(need+reserve, free)
	}
	for s := range engine.Space(engine.SpaceCount) {
		result, err := e.native.compact(s, reserve)
		if e.isClosing.Load() {
			return engine.ErrClosed
		}
		if err != nil {
			return fmt.Errorf("compact RocksDB: %w", err)
		}
		switch result {
		case compactionOutOfSpace:
			return errRecoveringFromNoSpace
		case compactionCanceled:
			return fmt.Errorf("the volume filled up during defragmentation: %w", noSpaceError(need+reserve, e.native.volumeFreeBytes()))
		}
	}
	return nil
}

func noSpaceError(need, free int64) error {
	const mib = 1 << 20
	missing := max(need-free+mib-1, mib) / mib
	return fmt.Errorf("%w: %d MiB are missing: defragmentation needs up to %d MiB, and the volume has %d MiB free",
		engine.ErrNoSpace, missing, (need+mib-1)/mib, free/mib)
}

// keepUsableAfterDiskFull configures opts so that the database stays usable after a compaction runs out of space.
func keepUsableAfterDiskFull(opts *grocksdb.Options) error {
	c := (*C.rocksdb_options_t)(extractCPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_tolerate_full_volume(c)
	return nil
}
