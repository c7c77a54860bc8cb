package mvcc

import (
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// ErrInvalidRow means that an imported row cannot be decoded or is out of revision order.
var ErrInvalidRow = errors.New("mvcc: invalid or out-of-order row")

// Importer populates a store with the rows of another store, in revision order. The engine keeps serving
// other stores, but this one must not be read until the import is complete. Only the apply goroutine may use
// an Importer.
type Importer struct {
	store           *Store
	lastImportedRev keyindex.Revision
}

// NewImporter returns an Importer that resumes after the rows already in the engine. The store is like one from
// OpenShared, or from Open if m is nil.
func NewImporter(e engine.Engine, prefix engine.KeyPrefix, m *WriterMemory) (*Importer, error) {
	f := &Importer{}
	c := CompactionState{ScheduledRev: neverCompactedRev, FinishedRev: neverCompactedRev}
	if m == nil {
		f.store = newStore(e, prefix, c, keyindex.New(), new(WriterMemory))
	} else {
		f.store = newSharedStore(e, prefix, c, m)
	}
	var err error
	if f.lastImportedRev, err = f.store.rebuildIndex(maxStartupSortBytes); err != nil {
		return nil, fmt.Errorf("rebuild the key index for prefix %d: %w", prefix, err)
	}
	return f, nil
}

// Row is a row of engine.RevisionsSpace. Key does not include the keyspace prefix.
type Row struct{ Key, Value []byte }

// AddRows adds the next imported rows to b and to the key index. It calls leaseChanged for each key whose
// lease changes; 0 means no lease. On error, which wraps ErrInvalidRow, nothing is added.
func (f *Importer) AddRows(b *engine.Batch, rows []Row, leaseChanged func(key []byte, from, to int64)) error {
	pairs := make([]mvccpb.KeyValue, len(rows))
	at := make([]keyindex.Revision, len(rows))
	last := f.lastImportedRev
	var key []byte
	for i, r := range rows {
		var err error
		key = append(f.store.prefix.AppendTo(key[:0]), r.Key...)
		if at[i], err = decodeKeyAndRow(key, r.Value, &pairs[i]); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidRow, err)
		}
		if !last.Before(at[i]) {
			return fmt.Errorf("%w: revision %d.%d after %d.%d", ErrInvalidRow, at[i].Main, at[i].Sub, last.Main, last.Sub)
		}
		last = at[i]
	}
	for i, r := range rows {
		kv := &pairs[i]
		if x := f.store.index; kv.Lease != 0 || x.HasLeases() {
			if was := x.Lease(x.Find(kv.Key)); was != kv.Lease {
				leaseChanged(kv.Key, was, kv.Lease)
			}
		}
		f.store.index.RestoreRevision(kv.Key, at[i], kv.CreateRevision, kv.Version, kv.Lease)
		key = appendRowKey(key[:0], f.store.prefix, at[i])
		b.Put(engine.RevisionsSpace, key, r.Value)
		f.store.rowBytes.Add(rowSizeBytes(at[i], kv.Key))
	}
	f.lastImportedRev = last
	return nil
}

// ForEachLeasedKey is like Store.ForEachLeasedKey for the rows imported so far.
func (f *Importer) ForEachLeasedKey(fn func(lease int64, key []byte)) { f.store.ForEachLeasedKey(fn) }

// Finish completes the import and returns the store. It reads the compaction state from the engine.
func (f *Importer) Finish() (*Store, error) {
	c, err := ReadCompactionState(f.store.engine, f.store.prefix)
	if err != nil {
		return nil, err
	}
	f.store.finishedCompactRev.Store(c.FinishedRev)
	f.store.compactRevAtOpen = c.ScheduledRev
	f.store.compactRev.Store(c.ScheduledRev)
	f.store.oldestRetainedRev.Store(c.ScheduledRev)
	f.store.publishLoadedIndex(c.currentRev(f.lastImportedRev.Main))
	return f.store, nil
}

// RowBytes returns the size of the rows imported so far.
func (f *Importer) RowBytes() int64 { return f.store.RowBytes() }

// ForEachRow calls fn for each row of the revisions from..to, in order. A row is valid only during the call.
func ForEachRow(r engine.Reader, prefix engine.KeyPrefix, from, to int64, fn func(Row) error) error {
	err := r.Scan(engine.RevisionsSpace, appendRevisionPrefix(nil, prefix, from),
		appendRevisionPrefix(nil, prefix, to+1), func(key, value []byte) (bool, error) {
			err := fn(Row{Key: key[len(prefix.NewKey()):], Value: value})
			return err == nil, err
		})
	if err != nil {
		return fmt.Errorf("read revisions from %d: %w", from, err)
	}
	return nil
}
