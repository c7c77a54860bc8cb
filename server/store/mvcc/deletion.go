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

// A delete writes a row for each key, which takes seconds for a million keys. So a large delete
// takes effect in the index at once, and DeleteStep writes its rows between later batches. In the
// end, the rows are the same as if they had been written at once. Reads of keys and later writes
// do not wait for that. Only what needs all rows of the revision does: history, hashes, copies,
// images and compactions.
//
// Until its last row is written, a delete has a note in Meta. So Open can finish it after a crash,
// or in a snapshot of another member:
//
//	key    prefix 4 | "mvcc/deleting/" | main 8 | first sub 4                      big endian
//	value  version 1 | keys 4 | length of from 4 | from | to, empty if unbounded
//
// The note for the keys of a lease has this value:
//
//	value  version 2 | keys 4 | length of from 4 | lease 8 | from | to
const (
	rangeDeletion, leaseDeletion = 1, 2
	deletionHeadLen              = 1 + 4 + 4
)

var deletionName = []byte("mvcc/deleting/")

// ErrDeleting says that the rows of a large delete are not all written yet. Try again soon.
var ErrDeleting = errors.New("mvcc: a large delete is not finished")

// Deletion is a delete of a range, or of the keys of a lease, whose rows are written later. It has no events; History has them
// once the rows are there.
type Deletion = keyindex.Deletion

const (
	// A delete of up to 1/smallDeleteShare of a batch's limit is always done at once, since each
	// unfinished one makes reads a little slower.
	smallDeleteShare = 16
	// A step writes catchUpFactor more rows for each one that batches have written since the last step, up
	// to maxCatchUpRows. So steps are faster than clients that put and delete without end.
	catchUpFactor, maxCatchUpRows = 2, 16 << 10
)

// LimitDeletes lets the batch write the rows of about maxKeys deleted keys. DeleteStep writes the rows of
// further ranges. It is called before the first command.
func (w *Writer) LimitDeletes(maxKeys int) { w.maxDeleted = maxKeys }

// isTooMany tells whether the rows for so many deleted keys are left to DeleteStep.
func (w *Writer) isTooMany(keys int) bool {
	return w.maxDeleted > 0 && keys > w.maxDeleted/smallDeleteShare && w.deleted+keys > w.maxDeleted
}

// beginDeletion deletes keys without writing their rows. ids are all keys that d names, in order.
func (w *Writer) beginDeletion(d Deletion, ids []keyindex.ID) {
	d.First, d.Keys = w.takeRevisions(len(ids), true), len(ids)
	w.s.mu.Lock()
	w.s.index.BeginDeletion(d, ids)
	w.s.deleting.Add(1)
	w.s.mu.Unlock()
	w.b.Put(engine.Meta, deletionKey(w.s.prefix, d.First), appendDeletion(nil, d))
	w.deletions = append(w.deletions, d)
}

// Deletions are the deletes of the last command that End has no events for.
func (w *Writer) Deletions() []Deletion { return w.deletions }

// Deleting tells whether DeleteStep has rows to write.
func (s *Store) Deleting() bool { return s.deleting.Load() > 0 }

// DeleteStep writes about so many rows of large deletes, and more if the store is busy. It applies batches of
// its own, so it must not be called between Store.Writer and Publish.
func (s *Store) DeleteStep(rows int) error {
	if s.writer.open {
		return errBatchOpen
	}
	rows = max(rows, 1) + min(catchUpFactor*s.writtenSinceStep, maxCatchUpRows)
	s.writtenSinceStep = 0
	for ; rows > 0 && s.Deleting(); rows -= deleteBatchRows {
		if err := s.writeTombstones(min(rows, deleteBatchRows)); err != nil {
			return err
		}
	}
	return nil
}

// deleteBatchRows is how many keys get their tombstones while readers wait.
const deleteBatchRows = 512

// writeTombstones goes on with up to n keys of the oldest delete.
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
		b.Delete(engine.Meta, deletionKey(s.prefix, d.First))
		s.noted = rowSize{} // the last note of the size lacks rows of this delete
		s.noteSize(b, rowSize{rev: s.Rev(), finished: s.finished.Load(), bytes: s.RowBytes() + addedBytes})
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return fmt.Errorf("write the delete of revision %d: %w", d.First.Main, err)
		}
	}
	s.rowBytes.Add(addedBytes)
	s.changed.Add(int64(len(tombstones)))
	if complete {
		s.mu.Lock()
		s.index.EndDeletion()
		s.deleting.Add(-1)
		s.mu.Unlock()
	}
	return nil
}

// stageTombstone stages the row for a key of a large delete, and returns its length.
func (s *Store) stageTombstone(b *engine.Batch, t keyindex.Tombstone) int64 {
	mem := s.writer.mem
	mem.key = s.index.AppendKey(mem.key[:0], t.ID)
	kv := mvccpb.KeyValue{Key: mem.key}
	row := mem.copies.row(&kv)
	s.detach(t.Lease, kv.Key)
	mem.key = appendRowKey(mem.key[:0], s.prefix, t.At)
	b.PutShared(engine.Revisions, mem.key, row)
	return rowLen(mem.key, row)
}

// nextDeletion returns the first revision from rev on that lacks rows, 0 if there is none.
func (s *Store) nextDeletion(rev int64) int64 {
	if !s.Deleting() {
		return 0
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.NextDeletion(rev)
}

// finishDeletions writes what the notes say is missing. The index was restored from all rows.
func (s *Store) finishDeletions(notes []Deletion) error {
	for _, d := range notes {
		if keys := s.index.ResumeDeletion(d); keys != d.Keys {
			return fmt.Errorf("revision %d deletes %d keys, but the rows have %d: %w", d.First.Main, d.Keys, keys, engine.ErrCorrupt)
		}
		s.index.Publish()
		for s.deleting.Add(1); s.Deleting(); {
			if err := s.writeTombstones(deleteBatchRows); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckDeletesWritten returns ErrDeleting if r lacks rows of the keyspace. It needs no open Store.
func CheckDeletesWritten(r engine.Reader, prefix engine.Prefix) error {
	notes, err := readDeletions(r, prefix)
	if len(notes) > 0 {
		return ErrDeleting
	}
	return err
}

// readDeletions reads the notes, the oldest first.
func readDeletions(r engine.Reader, prefix engine.Prefix) (notes []Deletion, err error) {
	from := prefix.Key(deletionName)
	err = r.Scan(engine.Meta, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		d, err := decodeDeletion(key[len(from):], value)
		notes = append(notes, d)
		return err == nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("read the notes of large deletes: %w", err)
	}
	return notes, nil
}

func deletionKey(prefix engine.Prefix, first keyindex.Revision) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(prefix.Key(deletionName), uint64(first.Main)), first.Sub)
}

func appendDeletion(dst []byte, d Deletion) []byte {
	version := byte(rangeDeletion)
	if d.Lease != 0 {
		version = leaseDeletion
	}
	dst = binary.BigEndian.AppendUint32(append(dst, version), uint32(d.Keys))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(d.From)))
	if version == leaseDeletion {
		dst = binary.BigEndian.AppendUint64(dst, uint64(d.Lease))
	}
	return append(append(dst, d.From...), d.To...)
}

// decodeDeletion decodes a note. at is its key without the prefix and the name.
func decodeDeletion(at, value []byte) (d Deletion, err error) {
	damaged := fmt.Errorf("note %x is not of format %d or %d: %w", at, rangeDeletion, leaseDeletion, engine.ErrCorrupt)
	if len(at) != 8+4 || len(value) < deletionHeadLen || value[0] != rangeDeletion && value[0] != leaseDeletion {
		return d, damaged
	}
	d.First = keyindex.Revision{Main: int64(binary.BigEndian.Uint64(at)), Sub: binary.BigEndian.Uint32(at[8:]), Tombstone: true}
	keys, fromLen, rest := binary.BigEndian.Uint32(value[1:]), binary.BigEndian.Uint32(value[5:]), value[deletionHeadLen:]
	if value[0] == leaseDeletion {
		if len(rest) < 8 || binary.BigEndian.Uint64(rest) == 0 {
			return Deletion{}, damaged
		}
		d.Lease, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if d.First.Main <= firstRevision || keys == 0 || uint64(d.First.Sub)+uint64(keys) > keyindex.MaxSub || uint64(fromLen) > uint64(len(rest)) {
		return Deletion{}, damaged
	}
	d.Keys, d.From = int(keys), bytes.Clone(rest[:fromLen])
	if to := rest[fromLen:]; len(to) > 0 {
		d.To = bytes.Clone(to)
	}
	return d, nil
}
