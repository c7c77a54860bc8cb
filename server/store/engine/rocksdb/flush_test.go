//go:build rocksdb

package rocksdb

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// property returns a numeric RocksDB property of a space.
func property(t *testing.T, e *rocksEngine, s engine.Space, name string) (n int) {
	t.Helper()
	if _, err := fmt.Sscan(e.db.GetPropertyCF("rocksdb."+name, e.columnFamilies[1+s]), &n); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// A compaction that starts while a batch is being written flushes all of the batch or none of it, even if the
// batch has the first new row of a space.
func TestCompactionFlushesWholeBatches(t *testing.T) {
	for s := range engine.Space(engine.SpaceCount) {
		dir := t.TempDir()
		e := openRocks(t, DefaultOptions(), dir)
		const rows = 50_000 // writing this many rows takes longer than starting a compaction
		first, last := s, 1-s
		b := engine.NewBatch()
		for i := range rows {
			b.Put(first, fmt.Appendf(nil, "%06d", i), nil)
		}
		b.Put(last, []byte("last"), nil)
		applied := make(chan error, 1)
		go func() { applied <- e.Apply(b) }()
		for property(t, e, first, "num-entries-active-mem-table") == 0 {
		}
		_, err := e.native.compact(engine.MetaSpace, 0)
		if err := errors.Join(err, <-applied, e.Close()); err != nil { // Close does not flush
			t.Fatal(err)
		}
		e = openRocks(t, DefaultOptions(), dir)
		_, begun, err := e.Get(first, []byte("000000"))
		if err != nil {
			t.Fatal(err)
		}
		_, complete, err := e.Get(last, []byte("last"))
		if err != nil || begun != complete {
			t.Errorf("of a batch, the first row in space %d is there: %v, and the last one in space %d: %v, %v",
				first, begun, last, complete, err)
		}
	}
}

// A small flush does not finish before an earlier, large one, because batches must become durable in order.
func TestFlushesKeepTheirOrder(t *testing.T) {
	o := DefaultOptions()
	o.WriteBufferBytes, o.MaxBackgroundJobs = 16<<20, 16
	e := openRocks(t, o, t.TempDir())
	large, small := engine.NewBatch(), engine.NewBatch()
	for i := range 20 { // overfill the memtable, so that the next batch starts a flush
		large.Put(engine.MetaSpace, []byte{byte(i)}, bytes.Repeat([]byte{byte(i)}, 1<<20))
	}
	small.Put(engine.RevisionsSpace, []byte("second"), nil)
	if err := errors.Join(e.Apply(large), e.Apply(small)); err != nil {
		t.Fatal(err)
	}
	flushed := make(chan error, 1)
	go func() { flushed <- e.Flush() }()
	for {
		select {
		case err := <-flushed:
			if err != nil {
				t.Fatal(err)
			}
			return
		case <-time.After(100 * time.Microsecond):
		}
		// Read the file count for the second batch first, because a flush may finish between the two reads.
		second := property(t, e, engine.RevisionsSpace, "num-files-at-level0")
		if first := property(t, e, engine.MetaSpace, "num-files-at-level0"); first < second {
			t.Fatalf("the second batch is durable, and the first one is not: %v", <-flushed)
		}
	}
}

// A flush may be requested while a compaction's flush is still queued.
func TestFlushDuringCompaction(t *testing.T) {
	o := DefaultOptions()
	o.WriteBufferBytes = 64 << 10 // a small memtable makes RocksDB also flush on its own
	e := openRocks(t, o, t.TempDir())
	const rounds = 100
	compacted := make(chan error, 1)
	go func() {
		for i := range rounds {
			if _, err := e.native.compact(engine.Space(i%engine.SpaceCount), 0); err != nil {
				compacted <- err
				return
			}
		}
		compacted <- nil
	}()
	for i := 0; ; i++ {
		b := engine.NewBatch()
		b.Put(engine.MetaSpace, []byte{byte(i % 8)}, make([]byte, i%8<<12))
		b.Put(engine.RevisionsSpace, []byte{byte(i % 8)}, make([]byte, i%8<<12))
		if err := errors.Join(e.Apply(b), e.Flush()); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-compacted:
			if err != nil {
				t.Fatal(err)
			}
			return
		default:
		}
	}
}
