package keyindex

import (
	"bytes"
	"io"
)

// CheckpointWriter writes a checkpoint of an index incrementally. Between its calls, revisions may be added
// to the index but not removed.
type CheckpointWriter struct {
	// Header identifies the state that the checkpoint captures. Revisions after Header.Revision are left out,
	// and must be replayed from their rows when the checkpoint is loaded; see LastRequiredRev.
	Header CheckpointHeader
	// LastRequiredRev is the latest revision whose rows must exist when the checkpoint is loaded.
	LastRequiredRev int64

	output io.WriterAt
	// unwrittenBlocks buffers complete blocks, which are to be written at fileOffset.
	unwrittenBlocks bytes.Buffer
	fileOffset      int64
	blockWriter     *checkpointBlockWriter
	currentEntry    checkpointEntry
	// encodedKeys holds the output of EncodeNextKeys until WriteEncodedKeys consumes it.
	encodedKeys []byte
	// resumeKey is the key at which EncodeNextKeys resumes.
	resumeKey []byte
	// remainingOlderRevCount is the number of revisions of resumeKey that are still to be encoded, if
	// EncodeNextKeys stopped partway through that key. Otherwise it is 0.
	remainingOlderRevCount int
	// lastEncodedMainRev is the most recently encoded main revision. The next revision is encoded as a delta
	// from it.
	lastEncodedMainRev int64
}

// NewCheckpointWriter returns a CheckpointWriter that writes an index checkpoint with the header h to w.
func NewCheckpointWriter(w io.WriterAt, h CheckpointHeader) *CheckpointWriter {
	m := &CheckpointWriter{Header: h, output: w, fileOffset: checkpointHeaderBytes}
	m.blockWriter = newCheckpointBlockWriter(&m.unwrittenBlocks)
	return m
}

// EncodeNextKeys encodes up to n revisions of the index into memory and reports whether more remain. The
// index must not change during the call. The caller must then call WriteEncodedKeys, which does the slow
// checksumming and I/O without accessing the index.
func (m *CheckpointWriter) EncodeNextKeys(x *Index, n int) (more bool) {
	x.Ascend(m.resumeKey, nil, func(id KeyID, _ bool) bool {
		blockEnds := m.remainingOlderRevCount == 0 && len(m.blockWriter.currentBlock)+len(m.encodedKeys) >= checkpointBlockBytes
		if more = n <= 0 || blockEnds; !more {
			n = m.encodeKey(x, id, n)
			more = m.remainingOlderRevCount > 0
		}
		if more {
			m.resumeKey = x.AppendKey(m.resumeKey[:0], id)
		}
		return !more
	})
	return more
}

// encodeKey encodes up to n revisions of a key, newest first. It returns how many more revisions the caller
// may encode within the limit n.
func (m *CheckpointWriter) encodeKey(x *Index, id KeyID, n int) int {
	if m.remainingOlderRevCount == 0 {
		n--
		count := x.fillEntryAtRevision(id, m.Header.Revision, &m.currentEntry)
		if count == 0 {
			return n
		}
		r := x.record(id)
		if newest := x.keyTable.nthRevision(r, x.keyTable.revisionCount(r)-1).Main; newest > m.Header.Revision {
			m.LastRequiredRev = max(m.LastRequiredRev, newest)
		}
		m.Header.keyCount++
		m.remainingOlderRevCount = count - 1
		m.lastEncodedMainRev = m.currentEntry.newestRev.Main
		m.encodedKeys = m.blockWriter.appendKeyHeader(m.encodedKeys, &m.currentEntry, m.remainingOlderRevCount)
	}
	older := x.keyTable.encodedOlderRevisions(x.record(id))
	for ; n > 0 && m.remainingOlderRevCount > 0; n-- {
		m.remainingOlderRevCount--
		at := decodeNthOlderRevision(older, m.remainingOlderRevCount)
		m.encodedKeys = appendOlderRevision(m.encodedKeys, m.lastEncodedMainRev, at)
		m.lastEncodedMainRev = at.Main
	}
	return n
}

// WriteEncodedKeys writes the output of the preceding EncodeNextKeys.
func (m *CheckpointWriter) WriteEncodedKeys() error {
	err := m.blockWriter.appendEncodedKeys(m.encodedKeys, m.remainingOlderRevCount == 0)
	m.encodedKeys = m.encodedKeys[:0]
	if err != nil {
		return err
	}
	n, err := m.output.WriteAt(m.unwrittenBlocks.Bytes(), m.fileOffset)
	m.fileOffset += int64(n)
	m.unwrittenBlocks.Reset()
	return err
}

// Finish completes the checkpoint after all keys have been encoded. It writes the trailer and then the
// header.
func (m *CheckpointWriter) Finish() error {
	if err := m.blockWriter.writeTrailer(); err != nil {
		return err
	}
	if err := m.WriteEncodedKeys(); err != nil {
		return err
	}
	_, err := m.output.WriteAt(m.Header.encode(), 0)
	return err
}

// fillEntryAtRevision fills the checkpoint entry k with the state that a key had at revision rev, but does
// not set k.olderRevs. It returns the number of revisions that the key had at rev, or 0 if it did not exist
// yet.
func (x *Index) fillEntryAtRevision(id KeyID, rev int64, k *checkpointEntry) int {
	r := x.record(id)
	n := x.keyTable.countRevisionsUpTo(r, rev)
	if n == 0 {
		return 0
	}
	k.key = x.keyTable.appendKey(k.key[:0], id)
	k.newestRev = x.keyTable.nthRevision(r, n-1)
	k.createRev = 0
	k.version = 0
	k.lease = 0
	switch {
	case n == x.keyTable.revisionCount(r):
		if k.lease = x.Lease(id); r.isLive() {
			k.createRev, k.version = x.keyTable.createRevAndVersion(r)
		}
	case !k.newestRev.Tombstone:
		// The index keeps the create revision and version only for a key's latest revision, which is newer
		// than this checkpoint. Write dummy values; they are overwritten when the newer revision is replayed
		// after loading the checkpoint.
		k.createRev = k.newestRev.Main
		k.version = 1
	}
	return n
}
