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

// minReserveBytes is the minimum space that defragmentation leaves free, unless the volume is too small for
// that.
const minReserveBytes = 16 << 20

// noSpaceRecoveryTimeout is how long to wait for RocksDB to notice that space is available again. RocksDB
// checks every five seconds.
const noSpaceRecoveryTimeout = 10 * time.Second

// errRecovering means that RocksDB still refuses to compact after running out of space.
var errRecovering = fmt.Errorf("%w: RocksDB has not yet recovered from a full volume", engine.ErrNoSpace)

// Defragment rewrites all SST files without the deleted rows. It needs space for the new files in addition to
// the old ones. It does not start if there is too little, and it stops early if the space is used up in the
// meantime, because a full volume would stop the member.
func (e *rocksEngine) Defragment(rowBytes int64) error {
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	defer e.sizes.expire()
	for deadline := time.Now().Add(noSpaceRecoveryTimeout); ; {
		err := e.compactAll(rowBytes)
		if !errors.Is(err, errRecovering) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond) // before retrying
	}
}

// compactAll runs one manual compaction of all rows.
func (e *rocksEngine) compactAll(rowBytes int64) error {
	e.sizes.expire()
	size := e.sizes.get()
	p := e.compactionSizes.Load()
	maxRewriteBytes := p.compactionBytes + p.compactionBytes/4 // files are rewritten whole
	need := min(size.toSize(rowBytes).UsedBytes, maxRewriteBytes) + size.memoryBytes
	reserve := min(minReserveBytes+need/8, p.reserveBytes)
	if free := e.h.freeBytes(); free < need+reserve {
		return noSpaceError(need+reserve, free)
	}
	for s := range engine.Space(engine.SpaceCount) {
		result, err := e.h.compact(s, reserve)
		if e.closing.Load() {
			return engine.ErrClosed
		}
		if err != nil {
			return fmt.Errorf("compact RocksDB: %w", err)
		}
		switch result {
		case compactionRefused:
			return errRecovering
		case compactionCanceled:
			return fmt.Errorf("the volume filled up during defragmentation: %w", noSpaceError(need+reserve, e.h.freeBytes()))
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

// tolerateFullVolume configures opts so that the database stays usable after a compaction runs out of space.
func tolerateFullVolume(opts *grocksdb.Options) error {
	c := (*C.rocksdb_options_t)(cPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_tolerate_full_volume(c)
	return nil
}
