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

// Demand is what a member needs to hold the contents of a file.
type Demand struct {
	// Revision is the newest revision.
	Revision int64
	// Rows is the number of all revisions of the keys, and RowBytes their length.
	Rows, RowBytes int64
	Leases         int
	// Leaseless is the number of revisions whose lease the file does not have. Each may take as much memory as a
	// lease while the file is imported.
	Leaseless int
	// RightsBytes is the size of the users and roles, see auth.State.SizeBytes.
	RightsBytes int
}

// errEnough ends the reading of users and roles.
var errEnough = errors.New("enough")

// Demand reads the whole file, but has only a small part of it in memory. If RightsBytes is above
// mostRightsBytes, not all users and roles were counted.
func (f *File) Demand(mostRightsBytes int) (d Demand, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		c, err := readContents(tx)
		if err != nil {
			return err
		}
		d.Revision = c.Revision
		leases := tx.Bucket(bucketLease)
		err1 := f.eachRow(tx, bucketKey, func(k, v []byte) error {
			d.Rows++
			d.RowBytes += int64(len(k) + len(v))
			id, err := checkRow(k, v)
			if id != 0 && (leases == nil || leases.Get(leaseKey(id)) == nil) {
				d.Leaseless++
			}
			return err
		})
		err2 := f.eachRow(tx, bucketLease, func(_, _ []byte) error { d.Leases++; return nil })
		var err3 error
		d.RightsBytes, err3 = f.rightsBytes(tx, mostRightsBytes)
		return errors.Join(err1, err2, err3)
	})
	return d, err
}

// checkRow refuses revisions that no store gives to a key. Some steps of a store add to them. It returns the key's
// lease.
func checkRow(at, row []byte) (lease.ID, error) {
	main, err := revisionMain(at)
	if err != nil {
		return 0, err
	}
	var kv mvccpb.KeyValue
	if err := mvcc.DecodeRow(row, &kv); err != nil {
		return 0, fmt.Errorf("revision %x: %w", at, err)
	}
	deleted := len(at) > revisionBytes
	if len(kv.Key) == 0 || deleted { // a new revision without a key comes from a restore
		if kv.Lease != 0 {
			return 0, fmt.Errorf("revision %x has a lease, but no live key: %w", at, engine.ErrCorrupt)
		}
		return 0, nil
	}
	if kv.ModRevision != main || kv.CreateRevision < 0 || kv.CreateRevision > main || kv.Version < 0 || kv.Version > main {
		return 0, fmt.Errorf("revision %x says that it is revision %d and version %d: %w", at, kv.ModRevision, kv.Version, engine.ErrCorrupt)
	}
	return lease.ID(kv.Lease), nil
}

// rightsBytes reads users and roles until they take more than most bytes.
func (f *File) rightsBytes(tx *bbolt.Tx, most int) (int, error) {
	var s auth.Sizer
	size := 0
	count := func(bucket []byte, add func(name, value []byte) error) error {
		return f.eachRow(tx, bucket, func(k, v []byte) error {
			if size = s.Bytes() + len(v); size > most { // a long one is not even decoded
				return errEnough
			}
			err := add(k, v)
			if size = s.Bytes(); err == nil && size > most {
				return errEnough
			}
			return err
		})
	}
	err := count(bucketAuthRoles, func(name, v []byte) error {
		r := &authpb.Role{}
		err := decodeNamed(name, v, r)
		s.AddRole(r)
		return err
	})
	if err == nil {
		err = count(bucketAuthUsers, func(name, v []byte) error {
			u := &authpb.User{}
			err := decodeNamed(name, v, u)
			s.AddUser(u)
			return err
		})
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	return size, err
}

// eachRow calls fn for the rows of a bucket, if there is one, and pauses now and then.
func (f *File) eachRow(tx *bbolt.Tx, bucket []byte, fn func(k, v []byte) error) error {
	b := tx.Bucket(bucket)
	if b == nil {
		return nil
	}
	return b.ForEach(func(k, v []byte) error {
		if err := f.rest(len(k) + len(v)); err != nil {
			return err
		}
		return fn(k, v)
	})
}
