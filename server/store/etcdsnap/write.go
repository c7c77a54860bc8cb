package etcdsnap

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"slices"

	"metastore.io/metastore/server/store/lease"
)

// A database is written front to back, without free pages:
//
//	file  2 meta pages | the tree of each bucket that is not inline | the tree of the root bucket
//	meta  page header 16 | magic 4 | version 4 | page size 4 | flags 4 | root bucket 16 |
//	      freelist page 8 | page count 8 | transaction 8 | FNV-1a from magic to transaction 8
//
// The meta pages come first, but depend on all other pages.
const (
	pageBytes = 4 << 10
	metaPages = 2

	metaPage    = 4
	boltMagic   = 0xED0CDAED
	boltVersion = 2
	// noFreelist makes bbolt rebuild the freelist when it opens the file, as it does for etcd's files.
	noFreelist = math.MaxUint64
)

// databaseRows provides the rows of a database. forEachLease and forEachKey yield theirs in ascending order.
type source struct {
	metadata []bucketRow
	leases   func(fn func(lease.Lease) error) error
	keys     rowSource
}

// layout holds what the meta pages record about the rest of a database.
type layout struct{ root, pages uint64 }

// write passes all buckets to w, which then has emitted every page after the meta pages.
func (s source) write(w *treeWriter) (layout, error) {
	names := slices.SortedFunc(slices.Values(buckets), bytes.Compare)
	values := make([][]byte, len(names))
	for i, name := range names {
		if err := s.rows(name, func(key, value []byte) error { return w.put(0, key, value) }); err != nil {
			return layout{}, fmt.Errorf("bucket %s: %w", name, err)
		}
		values[i] = w.finishBucket()
	}
	for i, name := range names {
		if err := w.put(bucketLeaf, name, values[i]); err != nil {
			return layout{}, fmt.Errorf("root bucket: %w", err)
		}
	}
	root := w.finish()
	return layout{root: root, pages: w.next}, nil
}

// rows calls fn for the rows of a bucket in ascending order.
func (s source) rows(bucket []byte, fn func(key, value []byte) error) error {
	switch {
	case bytes.Equal(bucket, bucketKey):
		return s.keys(fn)
	case bytes.Equal(bucket, bucketLease):
		var key, value []byte
		return s.leases(func(l lease.Lease) error {
			key, value = binary.BigEndian.AppendUint64(key[:0], uint64(l.ID)), appendLease(value[:0], l)
			return fn(key, value)
		})
	}
	rows := slices.DeleteFunc(slices.Clone(s.metadata), func(r bucketRow) bool { return !bytes.Equal(r.bucket, bucket) })
	slices.SortFunc(rows, func(a, b bucketRow) int { return bytes.Compare(a.key, b.key) })
	for _, r := range rows {
		if err := fn(r.key, r.value); err != nil {
			return err
		}
	}
	return nil
}

// encodeMeta returns the meta pages. Both describe the same tree, so either one opens the database.
func (l layout) encodeMeta(pageSize int) []byte {
	all := make([]byte, metaPages*pageSize)
	for id := range metaPages {
		b := appendPageHeader(nil, uint64(id), metaPage, 0, 1)
		for _, field := range []uint32{boltMagic, boltVersion, uint32(pageSize), 0} {
			b = binary.LittleEndian.AppendUint32(b, field)
		}
		// bbolt stores transaction n in meta page n%2.
		for _, field := range []uint64{l.root, 0, noFreelist, l.pages, uint64(id)} {
			b = binary.LittleEndian.AppendUint64(b, field)
		}
		sum := fnv.New64a()
		_, _ = sum.Write(b[pageHeaderBytes:]) // never fails
		copy(all[id*pageSize:], binary.LittleEndian.AppendUint64(b, sum.Sum64()))
	}
	return all
}
