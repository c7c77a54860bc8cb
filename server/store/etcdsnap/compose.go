package etcdsnap

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/lease"
)

// KeyspaceData is the content of a keyspace at one revision, without its history.
type KeyspaceData struct {
	Revision int64
	// ForEachRow calls put with the encoded mvccpb.KeyValue of each key, in revision order.
	ForEachRow   func(put func(rev int64, row []byte) error) error
	Leases       []lease.Lease
	AuthEnabled  bool
	AuthRevision uint64
	Users        []*authpb.User
	Roles        []*authpb.Role
}

// CompactRevision returns the compact revision that WriteKeyspaceSnapshot records, or 0 for none.
func (p *KeyspaceData) CompactRevision() int64 {
	if p.Revision <= 1 { // an etcd store that was never written to is at revision 1
		return 0
	}
	return p.Revision
}

// WriteKeyspaceSnapshot writes a snapshot file, followed by its SHA-256 hash. It calls p.ForEachRow once.
// After an error, the file is incomplete.
func WriteKeyspaceSnapshot(ctx context.Context, path string, p KeyspaceData) error {
	metadata, err := encodeAuthRows(p.AuthEnabled, p.AuthRevision, p.Users, p.Roles)
	if err != nil {
		return err
	}
	metadata = append(metadata, bucketRow{metaBucketName, storageVersionKey, []byte(StorageVersion)})
	if rev := p.CompactRevision(); rev > 0 {
		metadata = append(metadata, bucketRow{metaBucketName, scheduledCompactRevKey, appendRevision(nil, rev)},
			bucketRow{metaBucketName, finishedCompactRevKey, appendRevision(nil, rev)})
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(p.writeSnapshotFile(ctx, f, metadata), f.Close()); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

// writeSnapshotFile writes the bbolt data pages in one pass, fills in the meta pages at the start of the
// file, and then rereads the file to compute and append its SHA-256 hash.
func (p *KeyspaceData) writeSnapshotFile(ctx context.Context, f *os.File, metadata []bucketRow) error {
	w := newBoltTreeWriter(pageSizeBytes, false)
	w.emittedPages = make([]byte, metaPageCount*pageSizeBytes)
	flush := func() error {
		_, err := f.Write(w.emittedPages)
		w.emittedPages = w.emittedPages[:0]
		return cmp.Or(err, ctx.Err())
	}
	flushIfFull := func(err error) error {
		if err != nil || len(w.emittedPages) < scanChunkBytes {
			return err
		}
		return flush()
	}
	l, err := databaseRows{
		metadataRows: metadata,
		forEachLease: func(fn func(lease.Lease) error) error {
			return p.forEachLease(func(l lease.Lease) error { return flushIfFull(fn(l)) })
		},
		forEachKey: func(fn func(key, row []byte) error) error {
			return p.forEachKeyBucketRow(func(key, row []byte) error { return flushIfFull(fn(key, row)) })
		},
	}.writeBuckets(w)
	if err != nil {
		return err
	}
	if err := flush(); err != nil {
		return err
	}
	if _, err := f.WriteAt(l.encodeMetaPages(pageSizeBytes), 0); err != nil {
		return err
	}
	sum := sha256.New()
	database := io.NewSectionReader(f, 0, int64(l.pageCount)*pageSizeBytes)
	if _, err := io.Copy(sum, database); err != nil {
		return err
	}
	_, err = f.Write(sum.Sum(nil))
	return err
}

func (p *KeyspaceData) forEachLease(fn func(lease.Lease) error) error {
	for _, l := range slices.SortedFunc(slices.Values(p.Leases), func(a, b lease.Lease) int {
		return cmp.Compare(uint64(a.ID), uint64(b.ID))
	}) {
		if err := fn(l); err != nil {
			return err
		}
	}
	return nil
}

// forEachKeyBucketRow calls fn for each row in the format of etcd's key bucket, where the key is the encoded
// revision. Rows of the same revision get consecutive sub-revisions.
func (p *KeyspaceData) forEachKeyBucketRow(fn func(key, row []byte) error) error {
	var key []byte
	var last int64
	var sub uint64
	return p.ForEachRow(func(rev int64, row []byte) error {
		if sub++; rev != last {
			last = rev
			sub = 0
		}
		key = appendRevision(key[:0], rev)
		binary.BigEndian.PutUint64(key[encodedRevisionBytes-8:], sub)
		return fn(key, row)
	})
}
