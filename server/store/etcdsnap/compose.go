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
	// Rows calls put with the encoded mvccpb.KeyValue of each key, in revision order.
	Rows         func(put func(rev int64, row []byte) error) error
	Leases       []lease.Lease
	AuthEnabled  bool
	AuthRevision uint64
	Users        []*authpb.User
	Roles        []*authpb.Role
}

// CompactRevision returns the compact revision that WriteKeyspaceSnapshot records, or 0 for none.
func (p *KeyspaceData) CompactRevision() int64 {
	if p.Revision <= 1 { // nothing was ever written
		return 0
	}
	return p.Revision
}

// WriteKeyspaceSnapshot writes a snapshot file, followed by its SHA-256 hash. It calls p.ForEachRow once.
// After an error, the file is incomplete.
func Compose(ctx context.Context, path string, p KeyspaceData) error {
	metadata, err := usersRows(p.AuthEnabled, p.AuthRevision, p.Users, p.Roles)
	if err != nil {
		return err
	}
	metadata = append(metadata, bucketRow{bucketMeta, metaStorageVersion, []byte(StorageVersion)})
	if rev := p.CompactRevision(); rev > 0 {
		metadata = append(metadata, bucketRow{bucketMeta, metaScheduled, appendRevision(nil, rev)}, bucketRow{bucketMeta, metaFinished, appendRevision(nil, rev)})
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(p.write(ctx, f, metadata), f.Close()); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

// write writes the pages in one pass, fills in the meta pages, and rereads the file to compute its SHA-256
// hash.
func (p *KeyspaceData) write(ctx context.Context, f *os.File, metadata []bucketRow) error {
	w := newTreeWriter(pageBytes, false)
	w.out = make([]byte, metaPages*pageBytes)
	flush := func() error {
		_, err := f.Write(w.out)
		w.out = w.out[:0]
		return cmp.Or(err, ctx.Err())
	}
	flushIfFull := func(err error) error {
		if err != nil || len(w.out) < stepBytes {
			return err
		}
		return flush()
	}
	l, err := source{
		metadata: metadata,
		leases: func(fn func(lease.Lease) error) error {
			return p.eachLease(func(l lease.Lease) error { return flushIfFull(fn(l)) })
		},
		keys: func(fn func(key, row []byte) error) error {
			return p.eachKey(func(key, row []byte) error { return flushIfFull(fn(key, row)) })
		},
	}.write(w)
	if err != nil {
		return err
	}
	if err := flush(); err != nil {
		return err
	}
	if _, err := f.WriteAt(l.encodeMeta(pageBytes), 0); err != nil {
		return err
	}
	sum, database := sha256.New(), io.NewSectionReader(f, 0, int64(l.pages)*pageBytes)
	if _, err := io.Copy(sum, database); err != nil {
		return err
	}
	_, err = f.Write(sum.Sum(nil))
	return err
}

func (p *KeyspaceData) eachLease(fn func(lease.Lease) error) error {
	for _, l := range slices.SortedFunc(slices.Values(p.Leases), func(a, b lease.Lease) int { return cmp.Compare(uint64(a.ID), uint64(b.ID)) }) {
		if err := fn(l); err != nil {
			return err
		}
	}
	return nil
}

// eachKey calls fn for each row with its bucket key, assigning sub-revisions within each revision.
func (p *KeyspaceData) eachKey(fn func(key, row []byte) error) error {
	var key []byte
	var last int64
	var sub uint64
	return p.Rows(func(rev int64, row []byte) error {
		if sub++; rev != last {
			last, sub = rev, 0
		}
		key = appendRevision(key[:0], rev)
		binary.BigEndian.PutUint64(key[revisionBytes-8:], sub)
		return fn(key, row)
	})
}
