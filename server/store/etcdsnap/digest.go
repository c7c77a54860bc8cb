package etcdsnap

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/bbolt"
)

// digest identifies the logical content of a file. It is the sum of the hashes of all rows, so it
// does not depend on the page layout or on how the rows are divided among goroutines. It detects
// mistakes, not forgery.
//
// The cluster ID of a restored cluster is derived from it. Members that are restored by different
// releases form a cluster only as long as the calculation stays the same.
type digest uint64

func (d *digest) add(bucket, key, value []byte) {
	var row [24]byte
	binary.BigEndian.PutUint64(row[0:], xxhash.Sum64(bucket))
	binary.BigEndian.PutUint64(row[8:], xxhash.Sum64(key))
	binary.BigEndian.PutUint64(row[16:], xxhash.Sum64(value))
	*d += digest(xxhash.Sum64(row[:]))
}

// addMetadata adds everything that CopyTo copies except the key bucket.
func (d *digest) addMetadata(tx *bbolt.Tx, c Contents) error {
	d.add(bucketMeta, metaScheduled, uint64Bytes(uint64(c.Compaction.Scheduled)))
	d.add(bucketMeta, metaFinished, uint64Bytes(uint64(c.Compaction.Finished)))
	for _, name := range [][]byte{bucketLease, bucketAuth, bucketAuthUsers, bucketAuthRoles} {
		b := tx.Bucket(name)
		if b == nil {
			continue
		}
		err := b.ForEach(func(k, v []byte) error {
			if string(name) == string(bucketLease) { // the remaining TTL is not restored
				l, err := parseLease(k, v)
				if err != nil {
					return err
				}
				v = uint64Bytes(uint64(l.TTLSeconds))
			}
			d.add(name, k, v)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Digest identifies what the last CopyTo copied, including its revision bump.
func (f *File) Digest() uint64 { return uint64(f.digest) }
