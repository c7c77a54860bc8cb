//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"sync/atomic"
	"time"
)

// spareTime is how long the memory of an old memtable is kept for the next one, at least. It
// goes back to the system within twice the time.
const spareTime = 3 * time.Second

// freeing is set while a call of freeBlocks is due.
var freeing atomic.Bool

// freeBlocksLater is called when memtables may have changed.
func freeBlocksLater() {
	if !freeing.Load() && !freeing.Swap(true) {
		time.AfterFunc(spareTime, freeBlocks)
	}
}

func freeBlocks() {
	freeing.Store(false)
	if freeUnusedBlocks() > 0 {
		freeBlocksLater()
	}
}

// freeUnusedBlocks frees the memory that no memtable has needed since the last call. It returns
// how many blocks are left.
func freeUnusedBlocks() int { return int(C.ms_free_blocks()) }
