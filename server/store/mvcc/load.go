package mvcc

import (
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// BulkLoadIndexer builds an index checkpoint from rows that are being bulk-loaded into an empty engine, so
// that the first start does not have to scan them.
type BulkLoadIndexer struct {
	prefix engine.KeyPrefix
	parts  []*BulkLoadPart
	// sampleKeyByLease maps each lease with live keys to one of these keys.
	sampleKeyByLease map[int64][]byte
}

// BulkLoadPart receives the rows of one engine.LoadPartition, in order. It is not safe for concurrent use.
type BulkLoadPart struct {
	scratchKV mvccpb.KeyValue
	// lastRev is the main revision of the latest row.
	lastRev int64
	sorter  *keyindex.RevisionSorter
}

// NewBulkLoadIndexer returns a BulkLoadIndexer for the keyspace with the given prefix.
func NewBulkLoadIndexer(prefix engine.KeyPrefix) *BulkLoadIndexer {
	return &BulkLoadIndexer{prefix: prefix, sampleKeyByLease: map[int64][]byte{}}
}

// AddPart returns a BulkLoadPart for the next partition of the load. Its rows must have later revisions than
// those of all earlier parts.
func (l *BulkLoadIndexer) AddPart() *BulkLoadPart {
	p := &BulkLoadPart{sorter: keyindex.NewRevisionSorter()}
	l.parts = append(l.parts, p)
	return p
}

// AddRow records a row of engine.RevisionsSpace. It does not retain either slice.
func (p *BulkLoadPart) AddRow(key, row []byte) error {
	kv := &p.scratchKV
	at, err := decodeKeyAndRow(key, row, kv)
	if err != nil {
		return err
	}
	p.lastRev = at.Main
	p.sorter.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
	return nil
}

// Finish must be called after the last row.
func (p *BulkLoadPart) Finish() { p.sorter.Finish() }

// Rev returns the current revision that the store will have when it is opened with the loaded rows and the
// compaction state c.
func (l *BulkLoadIndexer) Rev(c CompactionState) int64 {
	var last int64
	for _, p := range l.parts {
		last = max(last, p.lastRev)
	}
	return c.currentRev(last)
}

// WriteCheckpoint writes the index checkpoint for an engine that has the loaded rows, the compaction state c
// and the given applied entry. Finish must have been called on all parts. The checkpoint's header is written
// last.
func (l *BulkLoadIndexer) WriteCheckpoint(w io.WriterAt, applied AppliedEntryID, c CompactionState) error {
	sorters := make([]*keyindex.RevisionSorter, len(l.parts))
	for i, p := range l.parts {
		sorters[i] = p.sorter
	}
	return keyindex.WriteCheckpointFromSorters(w, newCheckpointHeader(l.prefix, applied, l.Rev(c), c.FinishedRev),
		sorters, func(lease int64, key []byte) {
			if l.sampleKeyByLease[lease] == nil {
				l.sampleKeyByLease[lease] = append([]byte{}, key...)
			}
		})
}

// SampleKeyByLease maps each lease that has live keys to one of those keys. It is complete after WriteCheckpoint,
// even if that returned ErrKeyHistoryTooLarge.
func (l *BulkLoadIndexer) SampleKeyByLease() map[int64][]byte { return l.sampleKeyByLease }
