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
const recoveryPatience = 10 * time.Second

// errRecovering means that RocksDB still refuses to compact after running out of space.
var errRecovering = fmt.Errorf("%w: RocksDB has not yet recovered from a full volume", engine.ErrNoRoom)

// Defragment rewrites all SST files without the deleted rows. It needs space for the new files in addition to
// the old ones. It does not start if there is too little, and it stops early if the space is used up in the
// meantime, because a full volume would stop the member.
func (e *rocks) Defragment(rowBytes int64) error {
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	defer e.sizes.expire()
	for deadline := time.Now().Add(recoveryPatience); ; {
		err := e.rewrite(rowBytes)
		if !errors.Is(err, errRecovering) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(100 * time.Millisecond) // before retrying
	}
}

// compactAll runs one manual compaction of all rows.
func (e *rocks) rewrite(rowBytes int64) error {
	e.sizes.expire()
	size := e.sizes.get()
	p := e.pieces.Load()
	piece := p.compactionBytes + p.compactionBytes/4 // files are rewritten whole
	need := min(size.holding(rowBytes).UsedBytes, piece) + size.memoryBytes
	reserve := min(minReserveBytes+need/8, p.reserveBytes)
	if room := e.h.room(); room < need+reserve {
		return noRoom(need+reserve, room)
	}
	for s := range engine.Space(engine.SpaceCount) {
		end, err := e.h.compact(s, reserve)
		if e.closing.Load() {
			return engine.ErrClosed
		}
		if err != nil {
			return fmt.Errorf("compact RocksDB: %w", err)
		}
		switch end {
		case compactionRefused:
			return errRecovering
		case compactionCanceled:
			return fmt.Errorf("the volume filled up during defragmentation: %w", noRoom(need+reserve, e.h.room()))
		}
	}
	return nil
}

func noRoom(need, room int64) error {
	const mib = 1 << 20
	missing := max(need-room+mib-1, mib) / mib
	return fmt.Errorf("%w: %d MiB are missing: defragmentation needs up to %d MiB, and the volume has %d MiB free",
		engine.ErrNoRoom, missing, (need+mib-1)/mib, room/mib)
}

// tolerateFullVolume configures opts so that the database stays usable after a compaction runs out of space.
func outliveFullVolume(opts *grocksdb.Options) error {
	c := (*C.rocksdb_options_t)(cPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_tolerate_full_volume(c)
	return nil
}
