package etcdsnap

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/bbolt"
)

// contentDigest identifies the logical content of a file. It is the sum of the hashes of all rows, so it
// depends neither on the page layout nor on the order in which rows are read. It is not cryptographically
// secure.
//
// The calculation must not change: a restored cluster's ID is derived from it, and members restored by
// different releases must agree on that ID.
type contentDigest uint64

func (d *contentDigest) addRow(bucket, key, value []byte) {
	var row [24]byte
	binary.BigEndian.PutUint64(row[0:], xxhash.Sum64(bucket))
	binary.BigEndian.PutUint64(row[8:], xxhash.Sum64(key))
	binary.BigEndian.PutUint64(row[16:], xxhash.Sum64(value))
	*d += contentDigest(xxhash.Sum64(row[:]))
}

// addMetadata adds the compaction revisions, leases, users and roles to the digest. That is everything that
// CopyToEngine copies apart from the key bucket.
func (d *contentDigest) addMetadata(tx *bbolt.Tx, c SnapshotMetadata, keepLeaseCheckpoints bool) error {
	d.addRow(metaBucketName, scheduledCompactRevKey, encodeUint64(uint64(c.Compaction.ScheduledRev)))
	d.addRow(metaBucketName, finishedCompactRevKey, encodeUint64(uint64(c.Compaction.FinishedRev)))
	for _, name := range [][]byte{leaseBucketName, authBucketName, authUsersBucketName, authRolesBucketName} {
		b := tx.Bucket(name)
		if b == nil {
			continue
		}
		err := b.ForEach(func(k, v []byte) error {
			// Hash the remaining TTL of a lease only if it is restored.
			if string(name) == string(leaseBucketName) {
				l, err := parseLease(k, v)
				if err != nil {
					return err
				}
				v = encodeUint64(uint64(l.TTLSeconds))
				if keepLeaseCheckpoints && l.RemainingTTLSeconds != 0 {
					v = binary.BigEndian.AppendUint64(v, uint64(l.RemainingTTLSeconds))
				}
			}
			d.addRow(name, k, v)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// CopiedContentDigest returns a hash of the data that the last CopyToEngine call copied. The hash also covers
// the revision bump (as in etcdutl's --bump-revision).
func (f *File) CopiedContentDigest() uint64 { return uint64(f.copiedContentDigest) }
