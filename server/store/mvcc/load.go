package mvcc

import (
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// BulkLoadIndexer builds an index checkpoint from rows that are being bulk-loaded into an empty engine, so
// that the first start does not have to scan them.
type Loader struct {
	prefix engine.Prefix
	parts  []*LoaderPart
	// attached maps each lease with live keys to one of these keys.
	attached map[int64][]byte
}

// LoaderPart receives the rows of one engine.Part, in order. It is not safe for concurrent use.
type LoaderPart struct {
	kv mvccpb.KeyValue
	// lastRev is the main revision of the latest row, and sizeBytes the size of all rows.
	last, sizeBytes int64
	sorter          *keyindex.Sorter
}

// NewLoader returns a BulkLoadIndexer for the keyspace with the given prefix.
func NewLoader(prefix engine.Prefix) *Loader {
	return &Loader{prefix: prefix, attached: map[int64][]byte{}}
}

// Part adds a part, whose rows must be newer than those of all earlier parts.
func (l *Loader) Part() *LoaderPart {
	p := &LoaderPart{sorter: keyindex.NewSorter()}
	l.parts = append(l.parts, p)
	return p
}

// Add records a row of engine.Revisions. It does not retain either slice.
func (p *LoaderPart) Add(key, row []byte) error {
	kv := &p.kv
	at, err := readRow(key, row, kv)
	if err != nil {
		return err
	}
	p.last = at.Main
	p.sizeBytes += rowLen(key, row)
	p.sorter.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
	return nil
}

// End must be called after the last row.
func (p *LoaderPart) End() { p.sorter.End() }

// Rev returns the revision of a store with the loaded rows and the compaction state c.
func (l *Loader) Rev(c Compaction) int64 {
	var last int64
	for _, p := range l.parts {
		last = max(last, p.last)
	}
	return c.currentRev(last)
}

// StageSize stages the size record (see size.go), which OpenCheckpoint reads.
func (l *Loader) StageSize(b *engine.Batch, c Compaction) {
	n := sizeRecord{rev: l.Rev(c), finished: c.Finished}
	for _, p := range l.parts {
		n.bytes += p.sizeBytes
	}
	n.stage(b, l.prefix)
}

// WriteCheckpoint writes the index checkpoint for an engine that has the loaded rows, the compaction state c
// and the given applied entry. All parts must have ended. The checkpoint is usable only if c is finished. The
// header is written last.
func (l *Loader) WriteCheckpoint(w io.WriterAt, applied Applied, c Compaction) error {
	sorters := make([]*keyindex.Sorter, len(l.parts))
	for i, p := range l.parts {
		sorters[i] = p.sorter
	}
	return keyindex.WriteSorted(w, checkpointHeader(l.prefix, applied, l.Rev(c), c.Scheduled), sorters, func(lease int64, key []byte) {
		if l.attached[lease] == nil {
			l.attached[lease] = append([]byte{}, key...)
		}
	})
}

// Attached maps each lease that has live keys to one of those keys. It is complete after WriteCheckpoint,
// even if that returned ErrKeyHistoryTooLarge.
func (l *Loader) Attached() map[int64][]byte { return l.attached }
