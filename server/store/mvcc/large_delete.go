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
// takes effect in the index immediately, and DeleteStep writes its tombstones between later batches. The
// final rows are the same as if they had been written at once. Reads and later writes are not delayed. Only
// operations that need every row of the revision have to wait: history, hashes, copies, index checkpoints and
// compactions.
//
// Until its last tombstone is written, a large delete has an intent record in engine.Meta, so that Open can
// finish it after a crash or after receiving a Raft snapshot:
//
//	key    prefix 4 | "mvcc/deleting/" | main 8 | first sub 4                      big endian
//	value  version 1 | keys 4 | length of from 4 | from | to, empty if unbounded
//
// The intent for the keys of a lease has this value:
//
//	value  version 2 | keys 4 | length of from 4 | lease 8 | from | to
const (
	rangeIntentVersion, leaseIntentVersion = 1, 2
	intentHeaderLen                        = 1 + 4 + 4
)

var deleteIntentName = []byte("mvcc/deleting/")

// ErrDeletePending means that a large delete has not written all its tombstones yet. The caller should retry
// shortly.
var ErrDeletePending = errors.New("mvcc: a large delete is still in progress")

// LargeDelete is a delete of a range, or of a lease's keys, whose tombstones are written in the background.
// It produces no events; History returns them once the tombstones exist.
type LargeDelete = keyindex.LargeDelete

const (
	// A delete of at most 1/smallDeleteDivisor of the batch's limit is never deferred, because each pending
	// delete slows down reads slightly.
	smallDeleteDivisor = 16
	// A step writes catchUpFactor extra tombstones, up to maxCatchUpRows, for each row that batches have
	// written since the previous step. That keeps it ahead of clients that put and delete continuously.
	catchUpFactor, maxCatchUpRows = 2, 16 << 10
)

// LimitDeletes limits the batch to about maxKeys tombstones. Further deletes become large deletes, whose
// tombstones DeleteStep writes. It must be called before the first command.
func (w *Writer) LimitDeletes(maxKeys int) { w.maxDeleted = maxKeys }

// shouldDeferDelete reports whether the tombstones for this many keys are left to DeleteStep.
func (w *Writer) shouldDeferDelete(keys int) bool {
	return w.maxDeleted > 0 && keys > w.maxDeleted/smallDeleteDivisor && w.deleted+keys > w.maxDeleted
}

// beginLargeDelete deletes keys without writing their tombstones. ids must be all keys that d covers, in
// order.
func (w *Writer) beginLargeDelete(d LargeDelete, ids []keyindex.ID) {
	d.First, d.Keys = w.allocRevisions(len(ids), true), len(ids)
	w.s.mu.Lock()
	w.s.index.BeginLargeDelete(d, ids)
	w.s.pendingDeletes.Add(1)
	w.s.mu.Unlock()
	w.b.Put(engine.Meta, deleteIntentKey(w.s.prefix, d.First), appendDeleteIntent(nil, d))
	w.largeDeletes = append(w.largeDeletes, d)
}

// LargeDeletes returns the large deletes of the last command, for which EndCommand returned no events.
func (w *Writer) LargeDeletes() []LargeDelete { return w.largeDeletes }

// HasPendingDeletes reports whether DeleteStep has tombstones left to write.
func (s *Store) HasPendingDeletes() bool { return s.pendingDeletes.Load() > 0 }

// DeleteStep writes about the given number of tombstones for large deletes, and more under write load. It
// applies its own engine batches, so it must not be called between Store.BeginBatch and Publish.
func (s *Store) DeleteStep(rows int) error {
	if s.writer.open {
		return errBatchOpen
	}
	rows = max(rows, 1) + min(catchUpFactor*s.writtenSinceStep, maxCatchUpRows)
	s.writtenSinceStep = 0
	for ; rows > 0 && s.HasPendingDeletes(); rows -= deleteBatchRows {
		if err := s.writeTombstones(min(rows, deleteBatchRows)); err != nil {
			return err
		}
	}
	return nil
}

// deleteBatchRows limits how many tombstones are added to the index while readers are locked out.
const deleteBatchRows = 512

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
		b.Delete(engine.Meta, deleteIntentKey(s.prefix, d.First))
		s.lastSizeRecord = sizeRecord{} // force a new size record: the last one misses rows of this delete
		s.maybeStageSize(b, sizeRecord{rev: s.Rev(), finished: s.finished.Load(), bytes: s.RowBytes() + addedBytes})
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return fmt.Errorf("write the tombstones of revision %d: %w", d.First.Main, err)
		}
	}
	s.rowBytes.Add(addedBytes)
	s.rowsWritten.Add(int64(len(tombstones)))
	if complete {
		s.mu.Lock()
		s.index.EndLargeDelete()
		s.pendingDeletes.Add(-1)
		s.mu.Unlock()
	}
	return nil
}

// stageTombstone stages one tombstone of a large delete and returns its size.
func (s *Store) stageTombstone(b *engine.Batch, t keyindex.Tombstone) int64 {
	mem := s.writer.mem
	mem.key = s.index.AppendKey(mem.key[:0], t.ID)
	kv := mvccpb.KeyValue{Key: mem.key}
	row := mem.copies.encodeRow(&kv)
	s.detach(t.Lease, kv.Key)
	mem.key = appendRowKey(mem.key[:0], s.prefix, t.At)
	b.PutShared(engine.Revisions, mem.key, row)
	return rowLen(mem.key, row)
}

// firstPendingRev returns the first revision at or after rev that has unwritten tombstones, or 0.
func (s *Store) firstPendingRev(rev int64) int64 {
	if !s.HasPendingDeletes() {
		return 0
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.FirstPendingRev(rev)
}

// finishLargeDeletes writes the tombstones that are missing according to the intents. The index must have
// been rebuilt from all rows.
func (s *Store) finishLargeDeletes(intents []LargeDelete) error {
	for _, d := range intents {
		if keys := s.index.ResumeLargeDelete(d); keys != d.Keys {
			return fmt.Errorf("the large delete at revision %d covers %d keys, but the stored rows have %d: %w", d.First.Main, d.Keys, keys, engine.ErrCorrupt)
		}
		s.index.Publish()
		for s.pendingDeletes.Add(1); s.HasPendingDeletes(); {
			if err := s.writeTombstones(deleteBatchRows); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckDeletesWritten returns ErrDeletePending if r has an unfinished large delete for the keyspace. It needs
// no open Store.
func CheckDeletesWritten(r engine.Reader, prefix engine.Prefix) error {
	intents, err := readDeleteIntents(r, prefix)
	if len(intents) > 0 {
		return ErrDeletePending
	}
	return err
}

// readDeleteIntents returns the intents of unfinished large deletes, oldest first.
func readDeleteIntents(r engine.Reader, prefix engine.Prefix) (intents []LargeDelete, err error) {
	from := prefix.Key(deleteIntentName)
	err = r.Scan(engine.Meta, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		d, err := decodeDeleteIntent(key[len(from):], value)
		intents = append(intents, d)
		return err == nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("read pending large deletes: %w", err)
	}
	return intents, nil
}

func deleteIntentKey(prefix engine.Prefix, first keyindex.Revision) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(prefix.Key(deleteIntentName), uint64(first.Main)), first.Sub)
}

func appendDeleteIntent(dst []byte, d LargeDelete) []byte {
	version := byte(rangeIntentVersion)
	if d.Lease != 0 {
		version = leaseIntentVersion
	}
	dst = binary.BigEndian.AppendUint32(append(dst, version), uint32(d.Keys))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(d.From)))
	if version == leaseIntentVersion {
		dst = binary.BigEndian.AppendUint64(dst, uint64(d.Lease))
	}
	return append(append(dst, d.From...), d.To...)
}

// decodeDeleteIntent decodes an intent. at is the part of its key after deleteIntentName.
func decodeDeleteIntent(at, value []byte) (d LargeDelete, err error) {
	errCorrupt := fmt.Errorf("large delete record %x is not valid in format %d or %d: %w", at, rangeIntentVersion, leaseIntentVersion, engine.ErrCorrupt)
	if len(at) != 8+4 || len(value) < intentHeaderLen || value[0] != rangeIntentVersion && value[0] != leaseIntentVersion {
		return d, errCorrupt
	}
	d.First = keyindex.Revision{Main: int64(binary.BigEndian.Uint64(at)), Sub: binary.BigEndian.Uint32(at[8:]), Tombstone: true}
	keys, fromLen, rest := binary.BigEndian.Uint32(value[1:]), binary.BigEndian.Uint32(value[5:]), value[intentHeaderLen:]
	if value[0] == leaseIntentVersion {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) == 0 {
			return LargeDelete{}, errCorrupt
		}
		d.Lease, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if d.First.Main <= firstRevision || keys == 0 || uint64(d.First.Sub)+uint64(keys) > keyindex.MaxSub || uint64(fromLen) > uint64(len(rest)) {
		return LargeDelete{}, errCorrupt
	}
	d.Keys, d.From = int(keys), bytes.Clone(rest[:fromLen])
	if to := rest[fromLen:]; len(to) > 0 {
		d.To = bytes.Clone(to)
	}
	return d, nil
}
