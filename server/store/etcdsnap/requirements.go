package etcdsnap

import (
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// ResourceRequirements describes the resources that a member needs to hold a file's contents.
type ResourceRequirements struct {
	// Revision is the latest revision.
	Revision int64
	// RowCount is the number of key revisions, and TotalRowBytes is their total size.
	RowCount, TotalRowBytes int64
	LeaseCount              int
	// MissingLeaseRowCount is the number of revisions whose lease is not in the file. During an import, each
	// may use as much memory as a lease.
	MissingLeaseRowCount int
	// AuthBytes is the size of the users and roles; see auth.State.SizeBytes.
	AuthBytes int
}

// errAuthLimitReached stops the scan of users and roles.
var errAuthLimitReached = errors.New("enough")

// MeasureRequirements scans the whole file, keeping only a small part of it in memory. If AuthBytes exceeds
// maxAuthBytes, not all users and roles were counted.
func (f *File) MeasureRequirements(maxAuthBytes int) (d ResourceRequirements, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		c, err := readSnapshotMetadata(tx)
		if err != nil {
			return err
		}
		d.Revision = c.Revision
		leases := tx.Bucket(leaseBucketName)
		err1 := f.forEachBucketRow(tx, keyBucketName, func(k, v []byte) error {
			d.RowCount++
			d.TotalRowBytes += int64(len(k) + len(v))
			id, err := validateRevisionRow(k, v)
			if id != 0 && (leases == nil || leases.Get(leaseKey(id)) == nil) {
				d.MissingLeaseRowCount++
			}
			return err
		})
		err2 := f.forEachBucketRow(tx, leaseBucketName, func(_, _ []byte) error { d.LeaseCount++; return nil })
		var err3 error
		d.AuthBytes, err3 = f.measureAuthBytes(tx, maxAuthBytes)
		return errors.Join(err1, err2, err3)
	})
	return d, err
}

// validateRevisionRow rejects a row whose revisions or version no store could have produced, because the store later
// does arithmetic on them. It returns the key's lease.
func validateRevisionRow(revisionKey, row []byte) (lease.ID, error) {
	main, err := parseMainRevision(revisionKey)
	if err != nil {
		return 0, err
	}
	var kv mvccpb.KeyValue
	if err := mvcc.DecodeRow(row, &kv); err != nil {
		return 0, fmt.Errorf("revision %x: %w", revisionKey, err)
	}
	deleted := len(revisionKey) > encodedRevisionBytes
	if len(kv.Key) == 0 || deleted { // a revision without a key comes from a restore with a revision bump
		if kv.Lease != 0 {
			return 0, fmt.Errorf("revision %x has a lease, but no live key: %w", revisionKey, engine.ErrCorrupt)
		}
		return 0, nil
	}
	if kv.ModRevision != main || kv.CreateRevision < 0 || kv.CreateRevision > main || kv.Version < 0 || kv.Version > main {
		return 0, fmt.Errorf("revision %x has an inconsistent mod revision %d or version %d: %w", revisionKey, kv.ModRevision, kv.Version, engine.ErrCorrupt)
	}
	return lease.ID(kv.Lease), nil
}

// measureAuthBytes measures the users and roles, and stops once their size exceeds limit.
func (f *File) measureAuthBytes(tx *bbolt.Tx, limit int) (int, error) {
	var s auth.StateSizeEstimator
	size := 0
	count := func(bucket []byte, add func(name, value []byte) error) error {
		return f.forEachBucketRow(tx, bucket, func(k, v []byte) error {
			if size = s.TotalBytes() + len(v); size > limit { // do not even decode an oversized row
				return errAuthLimitReached
			}
			err := add(k, v)
			if size = s.TotalBytes(); err == nil && size > limit {
				return errAuthLimitReached
			}
			return err
		})
	}
	err := count(authRolesBucketName, func(name, v []byte) error {
		r := &authpb.Role{}
		err := decodeNamed(name, v, r)
		s.AddRole(r)
		return err
	})
	if err == nil {
		err = count(authUsersBucketName, func(name, v []byte) error {
			u := &authpb.User{}
			err := decodeNamed(name, v, u)
			s.AddUser(u)
			return err
		})
	}
	if errors.Is(err, errAuthLimitReached) {
		err = nil
	}
	return size, err
}

// forEachBucketRow calls fn for the rows of a bucket, if the bucket exists, and pauses periodically.
func (f *File) forEachBucketRow(tx *bbolt.Tx, bucket []byte, fn func(k, v []byte) error) error {
	b := tx.Bucket(bucket)
	if b == nil {
		return nil
	}
	return b.ForEach(func(k, v []byte) error {
		if err := f.maybePause(len(k) + len(v)); err != nil {
			return err
		}
		return fn(k, v)
	})
}
