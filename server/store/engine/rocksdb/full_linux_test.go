//go:build rocksdb

package rocksdb

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
)

// After a flush has failed for lack of space, no later flush may report rows as durable if they are not: the
// Raft log would be truncated, and a crash would lose them. In this test, space becomes available again soon.
func TestSoakFlushAfterDiskFull(t *testing.T) {
	prereq.Soak(t)
	small, dir := onSmallVolume(t, 160, 0, 0)
	e := small.(*rocksEngine)
	r := rand.NewChaCha8([32]byte{})
	rows := func(first, mib int) *engine.Batch {
		b := engine.NewBatch()
		for i := range mib {
			value := make([]byte, 1<<20)
			_, _ = r.Read(value) // this call never returns an error
			b.Put(engine.RevisionsSpace, []byte{byte(first + i)}, value)
		}
		return b
	}
	// RocksDB recovers by itself if there is space for an 8 MiB buffer.
	const leftMiB, flushMiB = 12, 20
	others := filepath.Join(dir, "others")
	f, err := os.Create(others)
	if err != nil {
		t.Fatal(err)
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, int64(freeMiB(t, dir)-leftMiB)<<20)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range []*engine.Batch{rows(0, flushMiB), rows(flushMiB, 1)} { // the second batch starts the flush
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
	}
	for e.db.GetProperty("rocksdb.background-errors") == "0" {
		time.Sleep(time.Millisecond)
	}
	if err := os.Remove(others); err != nil {
		t.Fatal(err)
	}

	last := rows(100, flushMiB)
	for begin := time.Now(); e.Apply(last) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > 2*time.Second { // RocksDB's recovery would take about one second
			return // the engine rejects writes, which stops the member
		}
	}
	if err := e.Flush(); err != nil {
		return
	}
	if err := e.Close(); err != nil { // Close does not flush
		t.Fatal(err)
	}
	e = openRocks(t, DefaultOptions(), filepath.Join(dir, "engine"))
	if _, durable, err := e.Get(engine.RevisionsSpace, []byte{100}); err != nil || !durable {
		t.Errorf("a row that was flushed is there: %v, %v", durable, err)
	}
}
