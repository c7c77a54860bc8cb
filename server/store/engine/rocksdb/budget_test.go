//go:build rocksdb

package rocksdb

import (
	"fmt"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// TestEnginesShareABudget checks that the engines of a member share a cache. Together they have
// no more memory for new rows than a single engine: when another engine opens, the open ones get
// smaller buffers.
func TestEnginesShareABudget(t *testing.T) {
	b, o := NewSharedBudget(), Opener{Options: DefaultOptions(), VolumeBytes: 64 << 30}
	o.Budget = b
	var engines []*rocksEngine
	var dirs []string
	add := func() {
		t.Helper()
		dirs = append(dirs, t.TempDir())
		e, err := o.Open(dirs[len(dirs)-1])
		if err != nil {
			t.Fatal(err)
		}
		engines = append(engines, e.(*rocksEngine))
	}
	add()
	alone := fileOptions(t, dirs[0])
	if err := b.SetShareCount(2); err != nil {
		t.Fatal(err)
	}
	add()
	const key = `CFOptions "revisions"/write_buffer_size`
	for i, dir := range dirs {
		if now, want := fileOptions(t, dir)[key], fmt.Sprint(o.Options.WriteBufferBytes/2); now != want || now == alone[key] {
			t.Errorf("engine %d has buffers of %s bytes, want %s; alone it had %s", i, now, want, alone[key])
		}
	}
	putRows(t, engines[0], 1000)
	if err := engines[0].Flush(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := engines[0].Get(engine.RevisionsSpace, []byte("000001")); err != nil {
		t.Fatal(err)
	}
	usage := func(e *rocksEngine) uint64 {
		n, _ := e.db.GetIntPropertyCF("rocksdb.block-cache-usage", e.columnFamilies[2])
		return n
	}
	if a, b := usage(engines[0]), usage(engines[1]); a == 0 || a != b {
		t.Errorf("the engines see %d and %d bytes in their cache", a, b)
	}
	for _, e := range engines {
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if b.engineCount != 0 || len(b.openerByEngine) != 0 {
		t.Errorf("of closed engines the budget has %d, %d", b.engineCount, len(b.openerByEngine))
	}
	if err := b.SetShareCount(1); err != nil {
		t.Fatal(err)
	}
	add() // opening an engine recreates the block cache
	if err := engines[2].Close(); err != nil {
		t.Fatal(err)
	}
}
