package mvcc

import (
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Loader makes the image of rows that are being loaded into an empty engine, so that
// the first start need not read them again.
type Loader struct {
	prefix engine.Prefix
	parts  []*LoaderPart
	// attached maps each lease with live keys to one of these keys.
	attached map[int64][]byte
}

// LoaderPart takes the rows of an engine.Part in their order. One goroutine at a time uses it.
type LoaderPart struct {
	kv mvccpb.KeyValue
	// last is the main revision of the newest row, sizeBytes the length of all rows.
	last, sizeBytes int64
	sorter          *keyindex.Sorter
}

// NewLoader makes a Loader for the rows with a prefix.
func NewLoader(prefix engine.Prefix) *Loader {
	return &Loader{prefix: prefix, attached: map[int64][]byte{}}
}

// Part adds a part. Its rows are newer than the rows of all earlier parts.
func (l *Loader) Part() *LoaderPart {
	p := &LoaderPart{sorter: keyindex.NewSorter()}
	l.parts = append(l.parts, p)
	return p
}

// Add takes a row of the space Revisions. It keeps neither slice.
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

// End is called after the last row.
func (p *LoaderPart) End() { p.sorter.End() }

// Rev is the revision of a store with these rows and the compaction c.
func (l *Loader) Rev(c Compaction) int64 {
	var last int64
	for _, p := range l.parts {
		last = max(last, p.last)
	}
	return c.newest(last)
}

// StageSize stages the note of the length of the rows (size.go), which a start with an
// image reads.
func (l *Loader) StageSize(b *engine.Batch, c Compaction) {
	n := rowSize{rev: l.Rev(c), finished: c.Finished}
	for _, p := range l.parts {
		n.bytes += p.sizeBytes
	}
	n.stage(b, l.prefix)
}

// WriteImage writes the image after all parts have ended. It is for an engine that has
// these rows, the compaction c, and applied as its last applied entry. It is of use
// only if c is finished. The header is written last.
func (l *Loader) WriteImage(w io.WriterAt, applied Applied, c Compaction) error {
	sorters := make([]*keyindex.Sorter, len(l.parts))
	for i, p := range l.parts {
		sorters[i] = p.sorter
	}
	return keyindex.WriteSorted(w, imageHeader(l.prefix, applied, l.Rev(c), c.Scheduled), sorters, func(lease int64, key []byte) {
		if l.attached[lease] == nil {
			l.attached[lease] = append([]byte{}, key...)
		}
	})
}

// Attached maps each lease with live keys to one of these keys. It is complete after
// WriteImage, even if that returned ErrLongKey.
func (l *Loader) Attached() map[int64][]byte { return l.attached }
