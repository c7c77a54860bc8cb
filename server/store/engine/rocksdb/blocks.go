//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync/atomic"
	"time"
)

// arenaBlockRetentionTime is the minimum time for which the memory blocks of a flushed memtable are kept for
// reuse by the next memtable. Unused blocks are returned to the OS within twice this time.
const arenaBlockRetentionTime = 3 * time.Second

// isArenaBlockReleaseScheduled is true while a call to runArenaBlockRelease is scheduled.
var isArenaBlockReleaseScheduled atomic.Bool

// scheduleArenaBlockRelease starts a timer that frees unused memtable memory, unless the timer is already
// running. It is called after every write and flush, because either may cause RocksDB to discard a memtable.
func scheduleArenaBlockRelease() {
	if !isArenaBlockReleaseScheduled.Load() && !isArenaBlockReleaseScheduled.Swap(true) {
		time.AfterFunc(arenaBlockRetentionTime, runArenaBlockRelease)
	}
}

func runArenaBlockRelease() {
	isArenaBlockReleaseScheduled.Store(false)
	if freeUnusedArenaBlocks() > 0 {
		scheduleArenaBlockRelease()
	}
}

// freeUnusedArenaBlocks frees the pooled memtable memory blocks that no memtable has used since the previous
// call, and returns the number of blocks left in the pool.
func freeUnusedArenaBlocks() int { return int(C.ms_free_blocks()) }
