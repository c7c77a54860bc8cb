//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync/atomic"
	"time"
)

// arenaBlockRetentionTime is the minimum time for which the arena blocks of a flushed memtable are kept for reuse.
// They are returned to the OS within twice this time.
const arenaBlockRetentionTime = 3 * time.Second

// isBlockReleaseScheduled is true while a call to runArenaBlockRelease is scheduled.
var isBlockReleaseScheduled atomic.Bool

// scheduleArenaBlockRelease schedules runArenaBlockRelease. It is called whenever memtables may have changed.
func scheduleArenaBlockRelease() {
	if !isBlockReleaseScheduled.Load() && !isBlockReleaseScheduled.Swap(true) {
		time.AfterFunc(arenaBlockRetentionTime, runArenaBlockRelease)
	}
}

func runArenaBlockRelease() {
	isBlockReleaseScheduled.Store(false)
	if freeUnusedArenaBlocks() > 0 {
		scheduleArenaBlockRelease()
	}
}

// freeUnusedArenaBlocks frees the arena blocks that no memtable has used since the previous call, and returns the
// number of remaining blocks.
func freeUnusedArenaBlocks() int { return int(C.ms_free_blocks()) }
