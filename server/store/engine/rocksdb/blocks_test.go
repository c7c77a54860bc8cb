//go:build rocksdb

package rocksdb

import "testing"

// The memory of a memtable serves the next one, and goes back once none needs it.
func TestBlocksServeAgain(t *testing.T) {
	e := openRocks(t, DefaultOptions(), t.TempDir())
	const rows = 20_000
	flush := func() {
		t.Helper()
		if err := e.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	putRows(t, e, rows)
	flush()
	freeUnusedBlocks()
	spare := freeUnusedBlocks() // those that nobody has used since the last call are gone
	if spare != 0 {
		t.Errorf("%d blocks are left that nobody uses", spare)
	}
	putRows(t, e, rows)
	flush()
	if spare = freeUnusedBlocks(); spare == 0 {
		t.Fatal("no block is kept")
	}
	putRows(t, e, rows)
	if left := freeUnusedBlocks(); left >= spare {
		t.Errorf("of %d blocks, %d were not used again", spare, left)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}
