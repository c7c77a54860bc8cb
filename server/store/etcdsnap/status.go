package etcdsnap

import (
	"fmt"
	"hash"
	"hash/crc32"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// Status holds the fields that "etcdutl snapshot status" shows, under the same names.
type Status struct {
	// Hash is a CRC-32C over the names of the buckets and all rows.
	Hash uint32 `json:"hash"`
	// Revision is the revision of the latest row.
	Revision int64 `json:"revision"`
	// TotalKey is the number of live keys at the latest revision.
	TotalKey int `json:"totalKey"`
	// TotalSize is the size of the database in bytes, excluding the trailing SHA-256 hash.
	TotalSize int64 `json:"totalSize"`
	// Version is the etcd storage version. It is empty for files written before etcd v3.6.
	Version string `json:"version"`
}

// Status scans the whole file and returns what "etcdutl snapshot status" would show. It holds all keys in
// memory while it runs.
func (f *File) Status() (Status, error) {
	s := statusCalculator{crc: crc32.New(crc32.MakeTable(crc32.Castagnoli)), liveKeys: map[string]struct{}{}}
	err := f.withReadTx(func(tx *bbolt.Tx) error {
		s.TotalSize = tx.Size()
		s.Version = string(tx.Bucket(metaBucketName).Get(storageVersionKey))
		return tx.ForEach(s.addBucket)
	})
	s.Status.Hash = s.crc.Sum32()
	s.TotalKey = len(s.liveKeys)
	return s.Status, err
}

type statusCalculator struct {
	Status
	crc      hash.Hash32
	liveKeys map[string]struct{}
}

func (s *statusCalculator) addBucket(name []byte, b *bbolt.Bucket) error {
	s.updateHash(name)
	keys := string(name) == string(keyBucketName)
	return b.ForEach(func(k, v []byte) error {
		s.updateHash(k)
		s.updateHash(v)
		if keys {
			return s.addRevisionRow(k, v)
		}
		return nil
	})
}

func (s *statusCalculator) updateHash(b []byte) { _, _ = s.crc.Write(b) } // this call never returns an error

func (s *statusCalculator) addRevisionRow(k, v []byte) (err error) {
	if s.Revision, err = parseMainRevision(k); err != nil {
		return err
	}
	kv := &mvccpb.KeyValue{}
	if err := proto.Unmarshal(v, kv); err != nil {
		return fmt.Errorf("revision %x: %w", k, err)
	}
	if len(k) > encodedRevisionBytes {
		delete(s.liveKeys, string(kv.Key))
	} else {
		s.liveKeys[string(kv.Key)] = struct{}{}
	}
	return nil
}
