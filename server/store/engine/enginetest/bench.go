package enginetest

import (
	"encoding/binary"
	"fmt"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// benchRowCount is the number of rows in the engine that the read benchmarks use.
const benchRowCount = 100_000

// revisionKey returns a key with the same length and ordering as the keys of package mvcc.
func revisionKey(i uint64) []byte {
	var rest [17]byte
	binary.BigEndian.PutUint64(rest[:], i)
	rest[8] = '_'
	return engine.KeyPrefix(1).NewKey(rest[:])
}

// RunBenchmarks measures the operations that dominate a server's performance, with mvcc-style keys and 128-byte
// values.
func RunBenchmarks(b *testing.B, o engine.Opener) {
	value := make([]byte, 128)
	for _, rows := range []int{1, 256} {
		b.Run(fmt.Sprintf("Apply%d", rows), func(b *testing.B) { benchApply(b, o, rows, value) })
	}
	e := newFilledBenchEngine(b, o, value)
	b.Run("Get", func(b *testing.B) {
		b.ReportAllocs()
		for i := range b.N {
			if _, ok, err := e.Get(revisionsSpace, revisionKey(shuffledRowNumber(i))); !ok || err != nil {
				b.Fatal(ok, err)
			}
		}
	})
	b.Run("GetMany64", func(b *testing.B) {
		b.ReportAllocs()
		keys := make([][]byte, 64)
		values := make([][]byte, 64)
		for i := range b.N {
			for j := range keys {
				keys[j] = revisionKey(shuffledRowNumber(i*64 + j))
			}
			if _, err := e.GetMany(revisionsSpace, keys, values, nil); err != nil || values[63] == nil {
				b.Fatal(err)
			}
		}
	})
	for _, rows := range []int{1, 1000} {
		b.Run(fmt.Sprintf("Scan%d", rows), func(b *testing.B) { benchScan(b, e, rows) })
	}
	b.Run("Snapshot", func(b *testing.B) {
		b.ReportAllocs()
		for range b.N {
			s, err := e.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			_ = s.Close()
		}
	})
}

// shuffledRowNumber maps i to a row number, so that rows are visited in non-sequential order.
func shuffledRowNumber(i int) uint64 { return uint64(i) * 7919 % benchRowCount }

func openEmptyBenchEngine(b *testing.B, o engine.Opener) engine.Engine {
	b.Helper()
	e, err := o.Open(b.TempDir() + "/engine")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = e.Close() })
	return e
}

func newFilledBenchEngine(b *testing.B, o engine.Opener, value []byte) engine.Engine {
	b.Helper()
	e := openEmptyBenchEngine(b, o)
	batch := engine.NewBatch()
	for i := range uint64(benchRowCount) {
		batch.Put(revisionsSpace, revisionKey(i), value)
		if batch.Len() == 1000 {
			if err := e.Apply(batch); err != nil {
				b.Fatal(err)
			}
			batch.Reset()
		}
	}
	if err := e.Flush(); err != nil {
		b.Fatal(err)
	}
	return e
}

func benchApply(b *testing.B, o engine.Opener, rows int, value []byte) {
	e := openEmptyBenchEngine(b, o)
	batch := engine.NewBatch()
	next := uint64(0)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		batch.Reset()
		for range rows {
			batch.Put(revisionsSpace, revisionKey(next), value)
			next++
		}
		batch.Put(metaSpace, []byte("applied"), binary.BigEndian.AppendUint64(nil, next))
		if err := e.Apply(batch); err != nil {
			b.Fatal(err)
		}
	}
}

func benchScan(b *testing.B, e engine.Engine, rows int) {
	b.ReportAllocs()
	for i := range b.N {
		n := 0
		err := e.Scan(revisionsSpace, revisionKey(shuffledRowNumber(i)%(benchRowCount-1000)), nil, func(_, _ []byte) (bool, error) {
			n++
			return n < rows, nil
		})
		if err != nil || n != rows {
			b.Fatal(n, err)
		}
	}
}
