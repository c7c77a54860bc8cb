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

// minReserveBytes is how much a defragmentation leaves free at least, unless the volume is
// too small for that.
const minReserveBytes = 16 << 20

// recoveryPatience is how long to wait until RocksDB notices that there is room again. It
// checks every five seconds.
const recoveryPatience = 10 * time.Second

// errRecovering says that RocksDB still refuses to compact after it found no room.
var errRecovering = fmt.Errorf("%w: RocksDB has not recovered yet from a full volume", engine.ErrNoRoom)

// Defragment rewrites all table files without deleted rows. It needs room for the new files
// beside the old ones. If there is not enough room it does not begin, and if others use the
// room meanwhile it ends early, since a full volume would stop the member.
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
		time.Sleep(100 * time.Millisecond) // between two tries
	}
}

// rewrite compacts all rows once.
func (e *rocks) rewrite(rowBytes int64) error {
	e.sizes.expire()
	size := e.sizes.get()
	p := e.pieces.Load()
	piece := p.compactionBytes + p.compactionBytes/4 // files are rewritten as a whole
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
			return fmt.Errorf("the volume filled up meanwhile: %w", noRoom(need+reserve, e.h.room()))
		}
	}
	return nil
}

func noRoom(need, room int64) error {
	const mib = 1 << 20
	missing := max(need-room+mib-1, mib) / mib
	return fmt.Errorf("%w: %d MiB are missing: it needs up to %d MiB on the volume, which has %d MiB left",
		engine.ErrNoRoom, missing, (need+mib-1)/mib, room/mib)
}

// outliveFullVolume makes a database that is opened with opts go on after a compaction
// found no room.
func outliveFullVolume(opts *grocksdb.Options) error {
	c := (*C.rocksdb_options_t)(cPointer(opts))
	if c == nil {
		return errors.New("grocksdb's options have no field c")
	}
	C.ms_outlive_full_volume(c)
	return nil
}
