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

// ResourceRequirements holds the counts and sizes from which a member estimates the memory and disk space
// needed to import a snapshot file.
type ResourceRequirements struct {
	// Revision is the latest MVCC revision in the snapshot.
	Revision int64
	// RowCount is the number of key revisions, and TotalRowBytes is their total size.
	RowCount, TotalRowBytes int64
	LeaseCount              int
	// MissingLeaseRowCount is the number of key revisions that refer to a lease that is not in the file. An
	// import tracks these keys in memory, at about the cost of one lease each.
	MissingLeaseRowCount int
	// AuthMemoryBytes is the estimated memory that the users and roles need; see auth.State.SizeBytes.
	AuthMemoryBytes int
}

// errAuthSizeLimitExceeded stops the scan of users and roles early once their size exceeds the caller's limit.
var errAuthSizeLimitExceeded = errors.New("users and roles exceed the size limit")

// MeasureRequirements scans the whole file to find the resources that its contents need, keeping only a small
// part of it in memory. It stops counting users and roles once they exceed maxAuthBytes, so a larger
// AuthMemoryBytes is only a lower bound.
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
			if isLeaseMissing(leases, id) {
				d.MissingLeaseRowCount++
			}
			return err
		})
		err2 := f.forEachBucketRow(tx, leaseBucketName, func(_, _ []byte) error { d.LeaseCount++; return nil })
		var err3 error
		d.AuthMemoryBytes, err3 = f.estimateAuthMemoryBytes(tx, maxAuthBytes)
		return errors.Join(err1, err2, err3)
	})
	return d, err
}

// validateRevisionRow returns an error if a row of the key bucket has a create revision, mod revision or
// version that etcd could not have produced. Such values are unsafe, because the MVCC store later does
// arithmetic on them. It also returns the ID of the key's lease.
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
	// An empty key is valid: etcdutl snapshot restore --bump-revision writes such a row.
	if len(kv.Key) == 0 || deleted {
		if kv.Lease != 0 {
			return 0, fmt.Errorf("revision %x has a lease, but is a tombstone or has an empty key: %w", revisionKey, engine.ErrCorrupt)
		}
		return 0, nil
	}
	if kv.ModRevision != main || kv.CreateRevision < 0 || kv.CreateRevision > main || kv.Version < 0 || kv.Version > main {
		return 0, fmt.Errorf("revision %x has an inconsistent mod revision %d or version %d: %w", revisionKey,
			kv.ModRevision, kv.Version, engine.ErrCorrupt)
	}
	return lease.ID(kv.Lease), nil
}

// estimateAuthMemoryBytes estimates the memory that the file's users and roles need. It stops early once the
// estimate exceeds limit.
func (f *File) estimateAuthMemoryBytes(tx *bbolt.Tx, limit int) (int, error) {
	var s auth.StateSizeEstimator
	size := 0
	count := func(bucket []byte, add func(name, value []byte) error) error {
		return f.forEachBucketRow(tx, bucket, func(k, v []byte) error {
			if size = s.TotalBytes() + len(v); size > limit { // avoid decoding an oversized row
				return errAuthSizeLimitExceeded
			}
			err := add(k, v)
			if size = s.TotalBytes(); err == nil && size > limit {
				return errAuthSizeLimitExceeded
			}
			return err
		})
	}
	err := count(authRolesBucketName, func(name, v []byte) error {
		r := &authpb.Role{}
		err := decodeUserOrRole(name, v, r)
		s.AddRole(r)
		return err
	})
	if err == nil {
		err = count(authUsersBucketName, func(name, v []byte) error {
			u := &authpb.User{}
			err := decodeUserOrRole(name, v, u)
			s.AddUser(u)
			return err
		})
	}
	if errors.Is(err, errAuthSizeLimitExceeded) {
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
