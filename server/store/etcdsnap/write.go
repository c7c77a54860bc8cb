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
	pageSizeBytes = 4 << 10
	metaPageCount = 2

	metaPageFlag = 4
	boltMagic    = 0xED0CDAED
	boltVersion  = 2
	// noFreelistPageID is the freelist page ID that means that no freelist is stored. bbolt then rebuilds the
	// freelist when it opens the file, as it does for etcd's own files.
	noFreelistPageID = math.MaxUint64
)

// databaseRows supplies the rows to write to an etcd snapshot file. forEachLease and forEachKey must yield
// their rows in ascending key order.
type databaseRows struct {
	metadataRows []bucketRow
	forEachLease func(fn func(lease.Lease) error) error
	forEachKey   rowIterator
}

// databaseLayout holds the two values that bbolt's meta pages record about the rest of the file: the root
// page and the total number of pages.
type databaseLayout struct{ rootPageID, pageCount uint64 }

// writeBuckets writes all of etcd's buckets and then bbolt's root bucket to w. That produces every page of
// the database except the meta pages, which are derived from the returned layout.
func (s databaseRows) writeBuckets(w *boltTreeWriter) (databaseLayout, error) {
	names := slices.SortedFunc(slices.Values(allBucketNames), bytes.Compare)
	values := make([][]byte, len(names))
	for i, name := range names {
		if err := s.forEachBucketRow(name, func(key, value []byte) error { return w.addRow(0, key, value) }); err != nil {
			return databaseLayout{}, fmt.Errorf("bucket %s: %w", name, err)
		}
		values[i] = w.finishBucket()
	}
	for i, name := range names {
		if err := w.addRow(bucketLeafFlag, name, values[i]); err != nil {
			return databaseLayout{}, fmt.Errorf("root bucket: %w", err)
		}
	}
	root := w.finishTree()
	return databaseLayout{rootPageID: root, pageCount: w.nextPageID}, nil
}

// forEachBucketRow calls fn for the rows of a bucket in ascending order.
func (s databaseRows) forEachBucketRow(bucket []byte, fn func(key, value []byte) error) error {
	switch {
	case bytes.Equal(bucket, keyBucketName):
		return s.forEachKey(fn)
	case bytes.Equal(bucket, leaseBucketName):
		var key, value []byte
		return s.forEachLease(func(l lease.Lease) error {
			key = binary.BigEndian.AppendUint64(key[:0], uint64(l.ID))
			value = appendLease(value[:0], l)
			return fn(key, value)
		})
	}
	rows := slices.DeleteFunc(slices.Clone(s.metadataRows), func(r bucketRow) bool { return !bytes.Equal(r.bucket, bucket) })
	slices.SortFunc(rows, func(a, b bucketRow) int { return bytes.Compare(a.key, b.key) })
	for _, r := range rows {
		if err := fn(r.key, r.value); err != nil {
			return err
		}
	}
	return nil
}

// encodeMetaPages returns the two meta pages that start a bbolt file. Both describe the same tree, so bbolt
// can open the database from either one.
func (l databaseLayout) encodeMetaPages(pageSize int) []byte {
	all := make([]byte, metaPageCount*pageSize)
	for id := range metaPageCount {
		b := appendPageHeader(nil, uint64(id), metaPageFlag, 0, 1)
		for _, field := range []uint32{boltMagic, boltVersion, uint32(pageSize), 0} {
			b = binary.LittleEndian.AppendUint32(b, field)
		}
		// Use the page ID as the transaction ID, because bbolt expects transaction n in meta page n%2.
		for _, field := range []uint64{l.rootPageID, 0, noFreelistPageID, l.pageCount, uint64(id)} {
			b = binary.LittleEndian.AppendUint64(b, field)
		}
		sum := fnv.New64a()
		_, _ = sum.Write(b[pageHeaderBytes:]) // this call never returns an error
		copy(all[id*pageSize:], binary.LittleEndian.AppendUint64(b, sum.Sum64()))
	}
	return all
}
