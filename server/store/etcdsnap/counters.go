package etcdsnap

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/bbolt"
)

// AuthAndLeaseSummary summarizes a snapshot's authentication state and leases, which can change without
// changing the MVCC revision.
type AuthAndLeaseSummary struct {
	AuthEnabled  bool   `json:"authEnabled"`
	AuthRevision uint64 `json:"authRevision"`
	LeaseCount   int    `json:"leases"`
}

// AuthAndLeaseSummary reads the file's authentication state and counts its leases.
func (f *File) AuthAndLeaseSummary() (c AuthAndLeaseSummary, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(authBucketName); b != nil {
			c.AuthEnabled = bytes.Equal(b.Get(authEnabledKey), []byte{1})
			if v := b.Get(authRevisionKey); len(v) == 8 {
				c.AuthRevision = binary.BigEndian.Uint64(v)
			}
		}
		return f.forEachBucketRow(tx, leaseBucketName, func(_, _ []byte) error { c.LeaseCount++; return nil })
	})
	return c, err
}
