//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync/atomic"
	"time"
)

// blockRetention is the minimum time for which the arena blocks of a flushed memtable are kept for reuse.
// They are returned to the OS within twice this time.
const blockRetention = 3 * time.Second

// freeScheduled is true while a call to freeBlocks is scheduled.
var freeScheduled atomic.Bool

// freeBlocksLater schedules freeBlocks. It is called whenever memtables may have changed.
func freeBlocksLater() {
	if !freeScheduled.Load() && !freeScheduled.Swap(true) {
		time.AfterFunc(blockRetention, freeBlocks)
	}
}

func freeBlocks() {
	freeScheduled.Store(false)
	if freeUnusedBlocks() > 0 {
		freeBlocksLater()
	}
}

// freeUnusedBlocks frees the arena blocks that no memtable has used since the previous call, and returns the
// number of remaining blocks.
func freeUnusedBlocks() int { return int(C.ms_free_blocks()) }
