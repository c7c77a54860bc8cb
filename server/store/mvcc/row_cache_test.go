package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// slow is an engine that claims not to be in memory, so that the store caches its rows. It counts the rows
// that are read. Like an engine that copies rows, its GetMany stops after engine.MaxGetManyBytes.
type slow struct {
	engine.Engine
	asked atomic.Int64
}

func (*slow) InMemory() bool { return false }

func (e *slow) Get(s engine.Space, key []byte) ([]byte, bool, error) {
	e.asked.Add(1)
	return e.Engine.Get(s, key)
}

func (e *slow) GetMany(s engine.Space, keys, values [][]byte, mem *engine.ScratchAllocator) (int, error) {
	n, err := e.Engine.GetMany(s, keys, values, mem)
	size := 0
	for i := range values[:n] {
		if size += len(values[i]); size >= engine.MaxGetManyBytes {
			n = i + 1
			clear(values[n:])
			break
		}
	}
	e.asked.Add(int64(n))
	return n, err
}

func TestRowsAreReadOnce(t *testing.T) {
	e := &slow{Engine: openEngine(t, t.TempDir())}
	s := openStore(t, e)
	const keys = 1000
	command(t, s, func(w *Writer) {
		for i := range keys {
			w.Put(fmt.Appendf(nil, "k%04d", i), fmt.Appendf(nil, "v%d", i), 0)
		}
	})
	check := func(when string, want int64, o RangeOptions) {
		t.Helper()
		e.asked.Store(0)
		r, err := s.Range([]byte("k"), []byte("l"), o)
		if err != nil || r.Count != keys {
			t.Fatalf("%s: %d keys, %v", when, r.Count, err)
		}
		if n := e.asked.Load(); n != want {
			t.Errorf("%s: the engine was asked for %d rows, want %d", when, n, want)
		}
		if o.ProtobufFieldTag != 0 {
			return
		}
		for i, kv := range r.KVs {
			if want := fmt.Sprintf("v%d", i); string(kv.Value) != want && string(kv.Value) != "new" {
				t.Fatalf("%s: %s is %q, want %q", when, kv.Key, kv.Value, want)
			}
		}
	}
	check("at first", keys, RangeOptions{})
	check("again", 0, RangeOptions{})
	check("encoded", 0, RangeOptions{ProtobufFieldTag: 1})
	put(t, s, "k0007", "new")
	check("after a put", 1, RangeOptions{})
	check("the past", 0, RangeOptions{Rev: 2})
	e.asked.Store(0)
	for range 3 {
		r, err := s.Range([]byte("k0007"), nil, RangeOptions{})
		if err != nil || string(r.KVs[0].Value) != "new" || e.asked.Load() != 0 {
			t.Errorf("one key: %v, %v, %d rows asked for", r.KVs, err, e.asked.Load())
		}
	}
}

func numberedRows(from, n, size int) []cachedRow {
	rows := make([]cachedRow, n)
	for i := range rows {
		row := binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(from+i))
		rows[i] = cachedRow{rowRevision{mainRev: int64(from + i)}, row[:size]}
	}
	return rows
}

func (c *rowCache) bytes() (n int) {
	for _, chunk := range c.chunks {
		n += cap(chunk.data)
	}
	return n
}

func TestRowCacheIsBounded(t *testing.T) {
	keys := 1 << 30
	c := newRowCache(func() int { return keys })
	const size = 15 << 10
	fill := func(from, n int) {
		t.Helper()
		for i := from; i < from+n; i += 100 {
			c.add(numberedRows(i, 100, size))
		}
		if got := c.get(rowRevision{mainRev: int64(from + n - 1)}); len(got) != size || binary.BigEndian.Uint64(got) != uint64(from+n-1) {
			t.Errorf("the last row is not there: %d bytes", len(got))
		}
	}
	fill(0, 2*maxRowCacheBytes/size)
	if n := c.bytes(); n > maxRowCacheBytes || n < maxRowCacheBytes*9/10 {
		t.Errorf("%d bytes are kept, at most %d are allowed", n, maxRowCacheBytes)
	}
	if c.get(rowRevision{mainRev: 0}) != nil {
		t.Error("the oldest row is still there")
	}
	c.add([]cachedRow{{rowRevision{mainRev: -1}, make([]byte, rowCacheChunkBytes)}})
	if c.get(rowRevision{mainRev: -1}) != nil {
		t.Error("a row as large as a chunk was kept")
	}

	keys = 10
	fill(1<<20, 2000)
	if n := c.locations.rowCount; n > 2*keys+rowCacheHeadroomRows+rowCacheChunkBytes/size {
		t.Errorf("%d rows are kept of %d keys", n, keys)
	}

	keys = 1 << 30
	fill(1<<21, 1000)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 20))
	fill(1<<22, 1000)
	if n := len(c.chunks); n > 3 {
		t.Errorf("%d chunks are kept although memory is short", n)
	}
}

func TestRowCacheConcurrently(t *testing.T) {
	c := newRowCache(func() int { return 100 })
	var all sync.WaitGroup
	for g := range 4 {
		all.Go(func() {
			for i := range 20_000 {
				id := i / 2 * (g%2 + 1) // some IDs collide
				rows := numberedRows(id, 1, 100)
				if row := c.get(rows[0].revision); row != nil && !bytes.Equal(row, rows[0].row) {
					t.Errorf("row %d is %x", id, row)
					return
				}
				c.add(rows)
			}
		})
	}
	all.Wait()
}

// A long read caches only its small rows. A short read caches large rows too.
func TestLongReadsDoNotCacheLargeRows(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	command(t, s, func(w *Writer) {
		for i := range minLongReadRows {
			w.Put(fmt.Appendf(nil, "large%d", i), make([]byte, minLargeRowBytes), 0)
		}
		w.Put([]byte("small"), nil, 0)
	})
	for _, c := range []struct{ limit, want int }{{0, 1}, {2, 3}} {
		if _, err := s.Range([]byte{0}, []byte{0}, RangeOptions{Limit: int64(c.limit)}); err != nil ||
			s.rowCache.locations.rowCount != c.want {
			t.Errorf("limit %d: %d rows are cached, want %d, %v", c.limit, s.rowCache.locations.rowCount, c.want, err)
		}
	}
}

func TestRowCacheDropsCompactedRows(t *testing.T) {
	s := openStore(t, &slow{Engine: openEngine(t, t.TempDir())})
	const rowsPerCompaction, rowBytes = 50, 8 << 10
	for range 15 {
		for range rowsPerCompaction {
			put(t, s, "k", string(make([]byte, rowBytes)))
			if _, err := s.Range([]byte("k"), nil, RangeOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		compact(t, s, s.Rev())
	}
	if got := s.rowCache.bytes(); got > 3*rowsPerCompaction*rowBytes {
		t.Errorf("the cache has %d bytes for one live row", got)
	}
}
