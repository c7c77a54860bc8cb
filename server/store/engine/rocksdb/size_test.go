//go:build rocksdb

package rocksdb

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

func TestSizeIsMeasuredOnceASecond(t *testing.T) {
	now, times := time.Unix(1000, 0), 0
	c := sizeCache{
		now: func() time.Time { return now },
		measureStats: func(sizeStats) sizeStats {
			times++
			return sizeStats{
				sstFileBytes: 60, memtableBytes: 40, nonRevisionColumnFamilyBytes: 20,
				compression:     compressionEstimate{{rawBytes: 120, storedBytes: 60}},
				volumeFreeBytes: 340 + 64<<20, reservedFreeBytes: 64 << 20,
			}
		},
	}
	check := func(wantMeasured int, want engine.SpaceUsage) {
		t.Helper()
		if got := c.get().toSpaceUsage(60); got != want || times != wantMeasured {
			t.Errorf("got %+v after %d measurements, want %+v after %d", got, times, want, wantMeasured)
		}
	}
	check(1, engine.SpaceUsage{TotalBytes: 100, UsedBytes: 50, OverstatedBytes: 30, UnderstatedBytes: 30, QuotaExemptUnusedBytes: 100})
	c.bytesSinceMeasurement.Add(10)
	now = now.Add(sizeCacheTTL)
	check(1, engine.SpaceUsage{TotalBytes: 110, UsedBytes: 55, OverstatedBytes: 35, UnderstatedBytes: 25, QuotaExemptUnusedBytes: 93})
	now = now.Add(1)
	check(2, engine.SpaceUsage{TotalBytes: 100, UsedBytes: 50, OverstatedBytes: 30, UnderstatedBytes: 30, QuotaExemptUnusedBytes: 100})
	c.invalidate()
	check(3, engine.SpaceUsage{TotalBytes: 100, UsedBytes: 50, OverstatedBytes: 30, UnderstatedBytes: 30, QuotaExemptUnusedBytes: 100})
}

func TestUsedBytesFollowLessCompressibleValues(t *testing.T) {
	const valueBytes, compressibleRows, randomRows = 32 << 10, 1000, 60
	for name, deleteOldRows := range map[string]bool{"old rows live": false, "old rows deleted": true} {
		t.Run(name, func(t *testing.T) {
			o := DefaultOptions()
			o.Level0FileNumCompactionTrigger, o.Level0SlowdownWritesTrigger, o.Level0StopWritesTrigger = 99, 99, 99
			e, err := Opener{Options: o}.Open(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()
			now := time.Unix(1000, 0)
			e.(*rocksEngine).sizeCache.now = func() time.Time { return now }
			key := func(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }
			var liveRows int64
			flush := func(b *engine.Batch) engine.SpaceUsage {
				t.Helper()
				if err := errors.Join(e.Apply(b), e.Flush()); err != nil {
					t.Fatal(err)
				}
				now = now.Add(2 * sizeCacheTTL)
				return e.Size(liveRows * valueBytes)
			}

			b := engine.NewBatch()
			for i := range compressibleRows {
				value := make([]byte, valueBytes)
				rand.Read(value[:valueBytes/32])
				b.Put(engine.RevisionsSpace, key(i), value)
				liveRows++
			}
			if s := flush(b); s.UsedBytes > liveRows*valueBytes/10 {
				t.Fatalf("%d compressible rows use %d bytes", liveRows, s.UsedBytes)
			}
			if deleteOldRows {
				b, liveRows = engine.NewBatch(), 0
				for i := range compressibleRows {
					b.Delete(engine.RevisionsSpace, key(i))
				}
				flush(b)
			}
			before := flush(engine.NewBatch())
			var after engine.SpaceUsage
			for i := range randomRows { // each grows the files by a few percent
				b, value := engine.NewBatch(), make([]byte, valueBytes)
				rand.Read(value)
				b.Put(engine.RevisionsSpace, key(compressibleRows+i), value)
				liveRows++
				after = flush(b)
			}
			const want = randomRows * valueBytes
			if got := after.UsedBytes - before.UsedBytes; got < want*9/10 || got > want*11/10 {
				t.Errorf("%d incompressible bytes raised the size in use by %d", want, got)
			}
		})
	}
}
