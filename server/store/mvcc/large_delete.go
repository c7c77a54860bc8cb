package mvcc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// A delete writes one tombstone per key, which takes seconds for a million keys. A large delete therefore
// takes effect in the index immediately, and LargeDeleteStep writes its tombstones between later batches. The
// final rows are the same as if they had been written at once. Reads and later writes are not delayed. Only
// operations that need every row of the revision have to wait: history, hashes, copies, index checkpoints and
// compactions.
//
// Until its last tombstone is written, a large delete has an intent record in engine.MetaSpace, so that Open can
// finish it after a crash or after receiving a Raft snapshot:
//
//	key    prefix 4 | "mvcc/deleting/" | main 8 | first sub 4                      big endian
//	value  version 1 | keys 4 | length of from 4 | from | to, empty if unbounded
//
// The intent for the keys of a lease has this value:
//
//	value  version 2 | keys 4 | length of from 4 | lease 8 | from | to
const (
	rangeDeleteIntentVersion, leaseDeleteIntentVersion = 1, 2
	deleteIntentHeaderBytes                            = 1 + 4 + 4
)

var deleteIntentKeyPrefix = []byte("mvcc/deleting/")

// ErrDeletePending means that a large delete has not written all its tombstones yet. The caller should retry
// shortly.
var ErrDeletePending = errors.New("mvcc: a large delete is still in progress")

// LargeDelete is a delete of a range, or of a lease's keys, whose tombstones are written in the background.
// The command returns no watch events for it; History returns them once the tombstones exist.
type LargeDelete = keyindex.LargeDelete

const (
	// smallDeleteLimitDivisor defines a small delete as one of at most
	// Writer.maxTombstones/smallDeleteLimitDivisor keys. A small delete always writes its tombstones
	// immediately, even if the batch exceeds maxTombstones, because every unfinished background delete slows
	// down reads slightly.
	smallDeleteLimitDivisor = 16
)

// SetMaxTombstones limits the batch to about maxKeys tombstones. Further deletes become large deletes, whose
// tombstones LargeDeleteStep writes. It must be called before the first command.
func (w *Writer) SetMaxTombstones(maxKeys int) { w.maxTombstones = maxKeys }

// shouldDeferDelete reports whether a delete of this many keys should write its tombstones in the background
// instead of in the current batch.
func (w *Writer) shouldDeferDelete(keys int) bool {
	return w.maxTombstones > 0 && keys > w.maxTombstones/smallDeleteLimitDivisor && w.stagedTombstoneCount+keys > w.maxTombstones
}

// beginLargeDelete deletes keys in the index and leaves their tombstones to LargeDeleteStep. ids must list
// all keys that d covers, in key order.
func (w *Writer) beginLargeDelete(d LargeDelete, ids []keyindex.KeyID) {
	d.FirstTombstoneRev = w.allocRevisions(len(ids), true)
	d.KeyCount = len(ids)
	w.store.mu.Lock()
	w.store.index.BeginLargeDelete(d, ids)
	w.store.pendingLargeDeleteCount.Add(1)
	w.store.mu.Unlock()
	w.batch.Put(engine.MetaSpace, deleteIntentKey(w.store.prefix, d.FirstTombstoneRev), appendDeleteIntent(nil, d))
	w.largeDeletes = append(w.largeDeletes, d)
}

// LargeDeletes returns the last command's deletes whose tombstones are written in the background. EndCommand
// returns no watch events for them.
func (w *Writer) LargeDeletes() []LargeDelete { return w.largeDeletes }

// HasPendingDeletes reports whether LargeDeleteStep has tombstones left to write.
func (s *Store) HasPendingDeletes() bool { return s.pendingLargeDeleteCount.Load() > 0 }

// LargeDeleteStep writes about the given number of tombstones for large deletes. It applies its own
// engine batches, so it must not be called between Store.BeginBatch and Publish.
func (s *Store) LargeDeleteStep(rows int) error {
	if s.writer.batchOpen {
		return errBatchOpen
	}
	for rows = max(rows, 1); rows > 0 && s.HasPendingDeletes(); rows -= maxTombstonesPerLock {
		if err := s.writeTombstones(min(rows, maxTombstonesPerLock)); err != nil {
			return err
		}
	}
	return nil
}

// maxTombstonesPerLock limits how many tombstones are added to the index while readers are locked out.
const maxTombstonesPerLock = 512

// writeTombstones writes the tombstones for up to n more keys of the oldest large delete.
func (s *Store) writeTombstones(n int) error {
	s.mu.Lock()
	tombstones, d, complete := s.index.AddTombstones(make([]keyindex.Tombstone, 0, n), n)
	s.mu.Unlock()
	b := engine.NewBatch()
	var addedBytes int64
	for _, t := range tombstones {
		addedBytes += s.stageTombstone(b, t)
	}
	if complete {
		b.Delete(engine.MetaSpace, deleteIntentKey(s.prefix, d.FirstTombstoneRev))
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return fmt.Errorf("write the tombstones of revision %d: %w", d.FirstTombstoneRev.Main, err)
		}
	}
	s.rowBytes.Add(addedBytes)
	s.writtenRowCount.Add(int64(len(tombstones)))
	if complete {
		s.mu.Lock()
		s.index.EndLargeDelete()
		s.pendingLargeDeleteCount.Add(-1)
		s.mu.Unlock()
	}
	return nil
}

// stageTombstone adds the row for one tombstone of a large delete to b, and returns the row's size.
func (s *Store) stageTombstone(b *engine.Batch, t keyindex.Tombstone) int64 {
	mem := s.writer.buffers
	mem.scratchKey = s.index.AppendKey(mem.scratchKey[:0], t.ID)
	kv := mvccpb.KeyValue{Key: mem.scratchKey}
	row := mem.rowCopier.encodeRow(&kv)
	s.notifyLeaseDetach(t.Lease, kv.Key)
	mem.scratchKey = appendRowKey(mem.scratchKey[:0], s.prefix, t.Revision)
	b.PutWithoutCopy(engine.RevisionsSpace, mem.scratchKey, row)
	return rowSizeBytes(t.Revision, kv.Key)
}

// firstPendingDeleteRev returns the first revision at or after rev whose large delete still has tombstones to
// write, or 0 if there is none.
func (s *Store) firstPendingDeleteRev(rev int64) int64 {
	if !s.HasPendingDeletes() {
		return 0
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.FirstPendingDeleteRev(rev)
}

// finishLargeDeletes writes the remaining tombstones of the large deletes that were unfinished when the store
// was opened. The key index must already have been rebuilt from all rows.
func (s *Store) finishLargeDeletes(intents []LargeDelete) error {
	for _, d := range intents {
		if keys := s.index.ResumeLargeDelete(d); keys != d.KeyCount {
			return fmt.Errorf("the unfinished delete at revision %d should cover %d keys, but %d matching keys were found: %w",
				d.FirstTombstoneRev.Main, d.KeyCount, keys, engine.ErrCorrupt)
		}
		s.index.Publish()
		for s.pendingLargeDeleteCount.Add(1); s.HasPendingDeletes(); {
			if err := s.writeTombstones(maxTombstonesPerLock); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckNoPendingLargeDeletes returns ErrDeletePending if r has an unfinished large delete for the keyspace. It needs
// no open Store.
func CheckNoPendingLargeDeletes(r engine.Reader, prefix engine.KeyPrefix) error {
	intents, err := readPendingDeleteRecords(r, prefix)
	if len(intents) > 0 {
		return ErrDeletePending
	}
	return err
}

// readPendingDeleteRecords reads the stored records of unfinished large deletes, oldest first.
func readPendingDeleteRecords(r engine.Reader, prefix engine.KeyPrefix) (intents []LargeDelete, err error) {
	from := prefix.NewKey(deleteIntentKeyPrefix)
	err = r.Scan(engine.MetaSpace, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		d, err := decodeDeleteIntent(key[len(from):], value)
		intents = append(intents, d)
		return err == nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("read pending large deletes: %w", err)
	}
	return intents, nil
}

func deleteIntentKey(prefix engine.KeyPrefix, first keyindex.Revision) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(prefix.NewKey(deleteIntentKeyPrefix), uint64(first.Main)), first.Sub)
}

func appendDeleteIntent(dst []byte, d LargeDelete) []byte {
	version := byte(rangeDeleteIntentVersion)
	if d.Lease != 0 {
		version = leaseDeleteIntentVersion
	}
	dst = binary.BigEndian.AppendUint32(append(dst, version), uint32(d.KeyCount))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(d.FromKey)))
	if version == leaseDeleteIntentVersion {
		dst = binary.BigEndian.AppendUint64(dst, uint64(d.Lease))
	}
	return append(append(dst, d.FromKey...), d.ToKey...)
}

// decodeDeleteIntent decodes the stored record of an unfinished large delete. The parameter at is the part of
// the record's key after deleteIntentKeyPrefix.
func decodeDeleteIntent(at, value []byte) (d LargeDelete, err error) {
	errCorrupt := fmt.Errorf("large delete record %x is not valid in format %d or %d: %w", at,
		rangeDeleteIntentVersion, leaseDeleteIntentVersion, engine.ErrCorrupt)
	if len(at) != 8+4 || len(value) < deleteIntentHeaderBytes {
		return d, errCorrupt
	}
	if value[0] != rangeDeleteIntentVersion && value[0] != leaseDeleteIntentVersion {
		return d, errCorrupt
	}
	d.FirstTombstoneRev = keyindex.Revision{Main: int64(binary.BigEndian.Uint64(at)), Sub: binary.BigEndian.Uint32(at[8:]), Tombstone: true}
	keys := binary.BigEndian.Uint32(value[1:])
	fromLen := binary.BigEndian.Uint32(value[5:])
	rest := value[deleteIntentHeaderBytes:]
	if value[0] == leaseDeleteIntentVersion {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) == 0 {
			return LargeDelete{}, errCorrupt
		}
		d.Lease = int64(binary.BigEndian.Uint64(rest))
		rest = rest[8:]
	}
	if d.FirstTombstoneRev.Main <= firstRevision || keys == 0 ||
		uint64(d.FirstTombstoneRev.Sub)+uint64(keys) > keyindex.MaxSubRevision || uint64(fromLen) > uint64(len(rest)) {
		return LargeDelete{}, errCorrupt
	}
	d.KeyCount = int(keys)
	d.FromKey = bytes.Clone(rest[:fromLen])
	if to := rest[fromLen:]; len(to) > 0 {
		d.ToKey = bytes.Clone(to)
	}
	return d, nil
}
