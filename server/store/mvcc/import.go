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
	s    *Store
	last keyindex.Revision
}

// NewImporter returns an Importer that resumes after the rows already in the engine.
func NewImporter(e engine.Engine, prefix engine.Prefix, m *WriterMemory) (*Importer, error) {
	f := &Importer{s: newShared(e, prefix, Compaction{Scheduled: notCompacted, Finished: notCompacted}, m)}
	var err error
	if f.last, err = f.s.rebuildIndex(maxSortedBytes); err != nil {
		return nil, fmt.Errorf("rebuild the key index for prefix %d: %w", prefix, err)
	}
	return f, nil
}

// Row is a row of engine.Revisions. Key does not include the keyspace prefix.
type Row struct{ Key, Value []byte }

// Add stages the next rows. It calls leaseChanged for each key whose lease changes; 0 means no lease. On
// error, which wraps ErrInvalidRow, nothing is staged.
func (f *Importer) Add(b *engine.Batch, rows []Row, leaseChanged func(key []byte, from, to int64)) error {
	pairs, at := make([]mvccpb.KeyValue, len(rows)), make([]keyindex.Revision, len(rows))
	last := f.last
	var key []byte
	for i, r := range rows {
		var err error
		key = append(f.s.prefix.Append(key[:0]), r.Key...)
		if at[i], err = readRow(key, r.Value, &pairs[i]); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidRow, err)
		}
		if !last.Before(at[i]) {
			return fmt.Errorf("%w: revision %d.%d after %d.%d", ErrInvalidRow, at[i].Main, at[i].Sub, last.Main, last.Sub)
		}
		last = at[i]
	}
	for i, r := range rows {
		kv := &pairs[i]
		if x := f.s.index; kv.Lease != 0 || x.HasLeases() {
			if was := x.Lease(x.Find(kv.Key)); was != kv.Lease {
				leaseChanged(kv.Key, was, kv.Lease)
			}
		}
		f.s.index.Restore(kv.Key, at[i], kv.CreateRevision, kv.Version, kv.Lease)
		key = appendRowKey(key[:0], f.s.prefix, at[i])
		b.Put(engine.Revisions, key, r.Value)
		f.s.rowBytes.Add(rowLen(key, r.Value))
	}
	f.last = last
	return nil
}

// AttachedKeys is like Store.ForEachLeasedKey for the rows imported so far.
func (f *Importer) AttachedKeys(fn func(lease int64, key []byte)) { f.s.AttachedKeys(fn) }

// Store completes the import and returns the store. It reads the compaction state from the engine.
func (f *Importer) Store() (*Store, error) {
	c, err := ReadCompaction(f.s.engine, f.s.prefix)
	if err != nil {
		return nil, err
	}
	f.s.finished.Store(c.Finished)
	f.s.compactedAtOpen = c.Scheduled
	f.s.compacted.Store(c.Scheduled)
	f.s.oldestRetained.Store(c.Scheduled)
	f.s.publishLoaded(c.currentRev(f.last.Main))
	return f.s, nil
}

// RowBytes returns the size of the rows imported so far.
func (f *Importer) RowBytes() int64 { return f.s.RowBytes() }

// EachRow calls fn for each row of the revisions from..to, in order. A row is valid only during the call.
func EachRow(r engine.Reader, prefix engine.Prefix, from, to int64, fn func(Row) error) error {
	err := r.Scan(engine.Revisions, appendRevisionPrefix(nil, prefix, from), appendRevisionPrefix(nil, prefix, to+1), func(key, value []byte) (bool, error) {
		err := fn(Row{Key: key[len(prefix.Key()):], Value: value})
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("read revisions from %d: %w", from, err)
	}
	return nil
}
