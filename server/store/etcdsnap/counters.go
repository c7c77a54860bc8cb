package etcdsnap

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/bbolt"
)

// Counters summarizes the state that can change without changing the revision.
type Counters struct {
	AuthEnabled  bool   `json:"authEnabled"`
	AuthRevision uint64 `json:"authRevision"`
	Leases       int    `json:"leases"`
}

// AuthAndLeaseSummary reads the file's authentication state and counts its leases.
func (f *File) Counters() (c Counters, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(bucketAuth); b != nil {
			c.AuthEnabled = bytes.Equal(b.Get(authEnabled), []byte{1})
			if v := b.Get(authRevision); len(v) == 8 {
				c.AuthRevision = binary.BigEndian.Uint64(v)
			}
		}
		return f.eachRow(tx, bucketLease, func(_, _ []byte) error { c.Leases++; return nil })
	})
	return c, err
}
