//go:build rocksdb

package rocksdb

import "testing"

// A memtable's arena blocks are reused by the next memtable, and freed once none needs them.
func TestArenaBlocksAreReused(t *testing.T) {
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
	freeUnusedArenaBlocks()
	spare := freeUnusedArenaBlocks() // frees the blocks that were unused since the last call
	if spare != 0 {
		t.Errorf("%d blocks are left that nobody uses", spare)
	}
	putRows(t, e, rows)
	flush()
	if spare = freeUnusedArenaBlocks(); spare == 0 {
		t.Fatal("no block is kept")
	}
	putRows(t, e, rows)
	if left := freeUnusedArenaBlocks(); left >= spare {
		t.Errorf("of %d blocks, %d were not used again", spare, left)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}
