package etcdsnap

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/bbolt"
)

// contentDigest identifies the logical content of a file. It is the sum of the hashes of all rows, so it
// does not depend on the page layout or on how the rows are divided among goroutines. It detects
// mistakes, not forgery.
//
// The cluster ID of a restored cluster is derived from it. Members that are restored by different
// releases form a cluster only as long as the calculation stays the same.
type contentDigest uint64

func (d *contentDigest) addRow(bucket, key, value []byte) {
	var row [24]byte
	binary.BigEndian.PutUint64(row[0:], xxhash.Sum64(bucket))
	binary.BigEndian.PutUint64(row[8:], xxhash.Sum64(key))
	binary.BigEndian.PutUint64(row[16:], xxhash.Sum64(value))
	*d += contentDigest(xxhash.Sum64(row[:]))
}

// addMetadata adds everything that CopyToEngine copies except the key bucket.
func (d *contentDigest) addMetadata(tx *bbolt.Tx, c SnapshotMetadata) error {
	d.addRow(metaBucketName, scheduledCompactRevKey, encodeUint64(uint64(c.Compaction.ScheduledRev)))
	d.addRow(metaBucketName, finishedCompactRevKey, encodeUint64(uint64(c.Compaction.FinishedRev)))
	for _, name := range [][]byte{leaseBucketName, authBucketName, authUsersBucketName, authRolesBucketName} {
		b := tx.Bucket(name)
		if b == nil {
			continue
		}
		err := b.ForEach(func(k, v []byte) error {
			if string(name) == string(leaseBucketName) { // the remaining TTL is not restored
				l, err := parseLease(k, v)
				if err != nil {
					return err
				}
				v = encodeUint64(uint64(l.TTLSeconds))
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

// CopiedContentDigest identifies what the last CopyToEngine copied, including its revision bump.
func (f *File) CopiedContentDigest() uint64 { return uint64(f.copiedContentDigest) }
