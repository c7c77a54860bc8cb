package etcdsnap

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"hash/maphash"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc"
)

// HashKV returns what the HashKV RPC would have returned when the snapshot was taken; see mvcc.Store.HashKV.
func (f *File) HashKV() (h mvcc.KVHash, err error) {
	seed := maphash.MakeSeed()
	crc := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		metadata, err := readSnapshotMetadata(tx)
		if err != nil {
			return err
		}
		h.Rev = max(metadata.Revision, 1)
		h.CompactRev = metadata.Compaction.ScheduledRev
		scan := func(visit func(rev int64, keyHash uint64, k, v []byte)) error {
			return f.forEachBucketRow(tx, keyBucketName, func(k, v []byte) error {
				var kv mvccpb.KeyValue
				rev, err := parseMainRevision(k)
				if err := cmp.Or(err, mvcc.DecodeRow(v, &kv)); err != nil {
					return fmt.Errorf("revision %x: %w", k, err)
				}
				visit(rev, maphash.Bytes(seed, kv.Key), k, v)
				return nil
			})
		}
		// A compacted row counts only if it is visible at the last revision, or else at the compact revision if
		// no key is left. visibleRows holds hashes of keys and of their revisions, to save memory.
		visibleRows := map[uint64]uint64{}
		for _, visibleAt := range []int64{h.Rev, h.CompactRev} {
			err := scan(func(rev int64, keyHash uint64, k, _ []byte) {
				if isTombstone := len(k) > encodedRevisionBytes; rev <= visibleAt && isTombstone {
					delete(visibleRows, keyHash)
				} else if rev <= visibleAt {
					visibleRows[keyHash] = maphash.Bytes(seed, k)
				}
			})
			if err != nil {
				return err
			} else if len(visibleRows) > 0 {
				break
			}
		}
		_, _ = crc.Write(keyBucketName) // writing to a hash never fails
		return scan(func(rev int64, keyHash uint64, k, v []byte) {
			if rev > h.CompactRev || visibleRows[keyHash] == maphash.Bytes(seed, k) {
				_, _ = crc.Write(k)
				_, _ = crc.Write(v)
			}
		})
	})
	h.CRC32 = crc.Sum32()
	return h, err
}
