//go:build rocksdb

package rocksdb

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// sizeHistory writes and deletes the rows of three keyspaces at random.
type sizeHistory struct {
	*rand.Rand
	revision uint64
	rows     []sizeHistoryRow
	rowBytes int64
}

type sizeHistoryRow struct {
	key         []byte
	kind, bytes int
}

// write interleaves rows of two kinds. A kind determines the keyspace, the size and the compressibility.
func (h *sizeHistory) write(b *engine.Batch) {
	kinds := []int{h.IntN(12), h.IntN(12)}
	for end := h.rowBytes + 1<<20 + h.Int64N(3<<20); h.rowBytes < end; {
		kind := kinds[h.IntN(2)]
		size := []int{150, 1500, 7000, 60_000}[kind/3]
		var value []byte
		for size += h.IntN(size); len(value) < size; {
			value = binary.BigEndian.AppendUint64(value, h.Uint64())
			value = append(value, "apiVersion: v1, kind: Pod, metadata: {namespace: production}"[:kind%3*30]...)
		}
		h.revision++
		key := binary.BigEndian.AppendUint64(engine.KeyPrefix(kind/5).NewKey(), h.revision)
		key = binary.BigEndian.AppendUint64(append(key, '_'), 0)
		b.Put(engine.RevisionsSpace, key, value)
		b.Put(engine.MetaSpace, []byte("applied"), key)
		h.rows = append(h.rows, sizeHistoryRow{key, kind, len(key) + len(value)})
		h.rowBytes += int64(len(key) + len(value))
	}
}

// compact deletes some or all rows of one compressibility.
func (h *sizeHistory) compact(b *engine.Batch) {
	compressibility := h.IntN(3)
	share := 0.5 + h.Float64()
	h.rows = slices.DeleteFunc(h.rows, func(r sizeHistoryRow) bool {
		if r.kind%3 != compressibility || h.Float64() > share {
			return false
		}
		b.Delete(engine.RevisionsSpace, r.key)
		h.rowBytes -= int64(r.bytes)
		return true
	})
}

func TestSizeAfterDefragmentationIsWithinTheReportedBounds(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkSizeHistory(t, seed) })
		})
	}
}

func checkSizeHistory(t *testing.T, seed uint64) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h := sizeHistory{Rand: rand.New(rand.NewPCG(seed, 0))}
	o := Opener{Options: DefaultOptions()}
	if seed < uint64(len(supportedCompressions)) {
		o.Options.Compression = supportedCompressions[seed]
	}
	dir := t.TempDir()
	e, err := o.Open(dir)
	check(err)
	defer func() { e.Close() }()
	for _, change := range []func(*engine.Batch){h.write, h.write, h.compact, h.write, h.write, h.write, h.compact} {
		b := engine.NewBatch()
		change(b)
		check(e.Apply(b))
		switch h.IntN(5) {
		case 0:
			check(e.Flush())
		case 1:
			check(e.Flush())
			check(e.Close())
			e, err = o.Open(dir)
			check(err)
		}
		e.Size(h.rowBytes)
		time.Sleep(2 * sizeCacheTTL)
	}
	check(e.Flush()) // rows in a memtable count uncompressed
	time.Sleep(2 * sizeCacheTTL)
	before := e.Size(h.rowBytes)
	check(e.Defragment(h.rowBytes))
	after := e.Size(h.rowBytes)
	// The remaining rows get new neighbors, with which they compress a little differently.
	tolerance := after.TotalBytes/20 + 32<<10
	if excess := before.UsedBytes - after.TotalBytes; excess > before.OverstatedBytes+tolerance ||
		-excess > before.UnderstatedBytes+tolerance {
		t.Errorf("%+v, but %d bytes after defragmentation", before, after.TotalBytes)
	}
	if after.OverstatedBytes+after.UnderstatedBytes > 32<<10 {
		t.Errorf("still uncertain after defragmentation: %+v", after)
	}
}
