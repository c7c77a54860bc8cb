package enginetest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

func testSnapshotIsImmutable(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	e.apply(func(b *engine.Batch) {
		for _, k := range []string{"changed", "deleted", "kept", "range1", "range2"} {
			b.Put(metaSpace, []byte(k), []byte("1"))
		}
	})
	first := e.snapshot()
	e.apply(func(b *engine.Batch) {
		b.Put(metaSpace, []byte("changed"), []byte("2"))
		b.Delete(metaSpace, []byte("deleted"))
		b.DeleteRange(metaSpace, []byte("range"), []byte("rangf"))
		b.Put(metaSpace, []byte("added"), []byte("2"))
	})
	second := e.snapshot()
	e.apply(func(b *engine.Batch) {
		b.Put(metaSpace, []byte("changed"), []byte("3"))
		b.Put(metaSpace, []byte("deleted"), []byte("3"))
		b.Delete(metaSpace, []byte("added"))
		b.DeleteRange(metaSpace, []byte("kept"), []byte("keptz"))
	})
	e.flush()
	if err := e.Defragment(0); err != nil {
		t.Fatalf("defragment: %v", err)
	}

	assertRows(t, first, metaSpace, "changed=1", "deleted=1", "kept=1", "range1=1", "range2=1")
	assertRows(t, second, metaSpace, "added=2", "changed=2", "kept=1")
	assertRows(t, e, metaSpace, "changed=3", "deleted=3")
	assertValue(t, first, metaSpace, "deleted", "1")
	assertKeyMissing(t, first, metaSpace, "added")
	assertValue(t, second, metaSpace, "added", "2")
	assertKeyMissing(t, second, metaSpace, "deleted")
	assertScanResult(t, first, metaSpace, []byte("d"), []byte("l"), "deleted=1", "kept=1")

	if err := first.Close(); err != nil {
		t.Fatalf("close snapshot: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Errorf("second close of a snapshot: %v", err)
	}
	if _, _, err := first.Get(metaSpace, []byte("kept")); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("get from a closed snapshot: got %v, want %v", err, engine.ErrClosed)
	}
	e.put(metaSpace, "changed", "4")
	assertRows(t, second, metaSpace, "added=2", "changed=2", "kept=1")
}

// testCloseDuringASlowScan checks that a slow scan of many rows, such as a backup, does not block Close.
func testCloseDuringASlowScan(t *testing.T, o engine.Opener) {
	// Use enough rows that the scan is still running when Close returns, even on a slow machine.
	const rows = 9000
	e := openEngineInTempDir(t, o)
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			b.Put(metaSpace, fmt.Appendf(nil, "%04d", i), []byte("1"))
		}
	})
	s := e.snapshot()
	read := 0
	closed := make(chan struct{})
	err := s.Scan(metaSpace, nil, nil, func(_, _ []byte) (bool, error) {
		if read++; read == 1 {
			go func() {
				defer close(closed)
				e.close()
			}()
		}
		time.Sleep(time.Millisecond)
		return true, nil
	})
	if err != nil && !errors.Is(err, engine.ErrClosed) {
		t.Errorf("scan while the engine closes: %v", err)
	}
	if err == nil {
		select {
		case <-closed:
		default:
			t.Error("Close waited for the scan to finish")
		}
	}
	<-closed
}

// applyNumberedBatches applies batches until stop is closed. Each batch sets all MetaSpace rows to the same new
// number, and advances a sliding window of RevisionsSpace rows.
func applyNumberedBatches(e *testEngine, stop <-chan struct{}, done *atomic.Uint64) error {
	b := engine.NewBatch()
	for i := uint64(1); ; i++ {
		select {
		case <-stop:
			return nil
		default:
		}
		b.Reset()
		fillNumberedBatch(b, i)
		if err := e.Apply(b); err != nil {
			return err
		}
		done.Store(i)
	}
}

const (
	metaRowsPerBatch         = 20
	retainedRevisionRowCount = 50
)

// fillNumberedBatch adds the operations of test batch number i to b: it sets all MetaSpace rows to i, adds
// row i to RevisionsSpace, and deletes the oldest row there once the window is full.
func fillNumberedBatch(b *engine.Batch, i uint64) {
	number := binary.BigEndian.AppendUint64(nil, i)
	for row := range metaRowsPerBatch {
		b.Put(metaSpace, []byte{byte(row)}, number)
	}
	b.Put(revisionsSpace, number, number)
	if i > retainedRevisionRowCount {
		last := binary.BigEndian.AppendUint64(nil, i-retainedRevisionRowCount)
		if i%2 == 0 {
			b.DeleteRange(revisionsSpace, binary.BigEndian.AppendUint64(nil, i-retainedRevisionRowCount-1), append(last, 0))
		} else {
			b.Delete(revisionsSpace, last)
		}
	}
}

// readConsistentBatchNumber returns the number of the last batch from fillNumberedBatch that the reader sees.
// It returns an error if the reader sees a partially applied batch.
func readConsistentBatchNumber(r engine.Reader) (uint64, error) {
	var states []uint64
	err := r.Scan(metaSpace, nil, nil, func(_, value []byte) (bool, error) {
		states = append(states, binary.BigEndian.Uint64(value))
		return true, nil
	})
	if err != nil || len(states) == 0 {
		return 0, err
	}
	state := states[0]
	for _, s := range states {
		if s != state || len(states) != metaRowsPerBatch {
			return 0, fmt.Errorf("rows of different batches: %v", states)
		}
	}
	low := uint64(1)
	if state > retainedRevisionRowCount {
		low = state - retainedRevisionRowCount + 1
	}
	next := low
	err = r.Scan(revisionsSpace, nil, nil, func(key, value []byte) (bool, error) {
		if k := binary.BigEndian.Uint64(key); k != next || string(value) != string(key) {
			return false, fmt.Errorf("state %d: found row %d, want %d", state, k, next)
		}
		next++
		return true, nil
	})
	if err == nil && next != state+1 {
		err = fmt.Errorf("state %d: the last row is %d", state, next-1)
	}
	return state, err
}

// testSnapshotsUnderWrites checks that snapshots are consistent, up to date and immutable while a writer is
// running.
func testSnapshotsUnderWrites(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	stop := make(chan struct{})
	var done atomic.Uint64
	var readers, writer sync.WaitGroup
	writer.Go(func() {
		if err := applyNumberedBatches(e, stop, &done); err != nil {
			t.Errorf("write: %v", err)
		}
	})
	for range 3 {
		readers.Go(func() {
			for range 60 {
				if err := checkSnapshotConsistency(e, &done); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	readers.Wait()
	close(stop)
	writer.Wait()
	if err := checkSnapshotConsistency(e, &done); err != nil {
		t.Error(err)
	}
}

func checkSnapshotConsistency(e *testEngine, done *atomic.Uint64) (err error) {
	before := done.Load()
	s, err := e.Snapshot()
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	first, err := readConsistentBatchNumber(s)
	if err != nil {
		return err
	}
	if first < before {
		return fmt.Errorf("the snapshot shows state %d, but %d was applied before", first, before)
	}
	for range 3 {
		if again, err := readConsistentBatchNumber(s); err != nil || again != first {
			return fmt.Errorf("the snapshot moved from state %d to %d (%v)", first, again, err)
		}
	}
	return nil
}

// testReadersSeeWholeBatches checks that reads without a snapshot never see a partially applied batch while a
// writer is running.
func testReadersSeeWholeBatches(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	stop := make(chan struct{})
	var done atomic.Uint64
	var readers, writer sync.WaitGroup
	writer.Go(func() {
		if err := applyNumberedBatches(e, stop, &done); err != nil {
			t.Errorf("write: %v", err)
		}
	})
	keys := make([][]byte, metaRowsPerBatch)
	values := make([][]byte, metaRowsPerBatch)
	for i := range keys {
		keys[i] = []byte{byte(i)}
	}
	readers.Go(func() {
		for range 300 {
			before := done.Load()
			if _, err := e.GetMany(metaSpace, keys, values, nil); err != nil {
				t.Errorf("get many: %v", err)
				return
			}
			for i, v := range values {
				isMissing := v == nil && before > 0
				if string(v) != string(values[0]) || isMissing {
					t.Errorf("get many: row %d is %x, row 0 is %x, applied before: %d", i, v, values[0], before)
					return
				}
			}
		}
	})
	readers.Go(func() {
		for range 300 {
			before := done.Load()
			v, ok, err := e.Get(metaSpace, keys[3])
			mustExist := err == nil && before > 0
			isMissing := mustExist && !ok
			isStale := mustExist && ok && binary.BigEndian.Uint64(v) < before
			if err != nil || isMissing || isStale {
				t.Errorf("get: %x, %v, %v, applied before: %d", v, ok, err, before)
				return
			}
		}
	})
	readers.Wait()
	close(stop)
	writer.Wait()
}
