package keyindex

import (
	"bytes"
	"io"
)

// CheckpointWriter writes a checkpoint of an index incrementally. Between its calls, revisions may be added
// to the index but not removed.
type CheckpointWriter struct {
	// Header identifies the state to write. Revisions after Header.Revision are omitted; if there are any,
	// the checkpoint is usable only together with their rows.
	Header CheckpointHeader
	// RequiredRev is the latest revision whose rows must exist when the checkpoint is loaded.
	RequiredRev int64

	w io.WriterAt
	// out buffers complete blocks, which are to be written at fileOffset.
	out    bytes.Buffer
	offset int64
	blocks *blockWriter
	key    keyEntry
	// part holds the output of EncodeNextKeys until WriteEncodedKeys consumes it.
	part []byte
	// next is the key at which EncodeNextKeys resumes. If EncodeNextKeys stopped within that key, olderLeft
	// is the number of its oldest revisions still to read, and newerMain is the main revision read last.
	next      []byte
	olderLeft int
	newerMain int64
}

// NewCheckpointWriter returns a writer that starts at the first key.
func NewCheckpointWriter(w io.WriterAt, h CheckpointHeader) *CheckpointWriter {
	m := &CheckpointWriter{Header: h, w: w, offset: checkpointHeaderBytes}
	m.blocks = newBlockWriter(&m.out)
	return m
}

// Read encodes up to n revisions of the index and reports whether more remain. The index must not change
// during the call. The caller must then call WriteEncodedKeys, which does the slow work.
func (m *CheckpointWriter) Read(x *Index, n int) (more bool) {
	x.Ascend(m.next, nil, func(id ID, _ bool) bool {
		blockEnds := m.olderLeft == 0 && len(m.blocks.block)+len(m.part) >= checkpointBlockBytes
		if more = n <= 0 || blockEnds; !more {
			n = m.readKey(x, id, n)
			more = m.olderLeft > 0
		}
		if more {
			m.next = x.AppendKey(m.next[:0], id)
		}
		return !more
	})
	return more
}

// readKey encodes up to n revisions of a key, newest first, and returns what is left of n.
func (m *CheckpointWriter) readKey(x *Index, id ID, n int) int {
	if m.olderLeft == 0 {
		n--
		count := x.entryAt(id, m.Header.Revision, &m.key)
		if count == 0 {
			return n
		}
		r := x.record(id)
		if newest := x.keys.revision(r, x.keys.revisions(r)-1).Main; newest > m.Header.Revision {
			m.RequiredRev = max(m.RequiredRev, newest)
		}
		m.Header.keys++
		m.olderLeft, m.newerMain = count-1, m.key.newest.Main
		m.part = m.blocks.beginKey(m.part, &m.key, m.olderLeft)
	}
	older := x.keys.older(x.record(id))
	for ; n > 0 && m.olderLeft > 0; n-- {
		m.olderLeft--
		at := olderAt(older, m.olderLeft)
		m.part = appendOlder(m.part, m.newerMain, at)
		m.newerMain = at.Main
	}
	return n
}

// Write writes the output of the preceding EncodeNextKeys.
func (m *CheckpointWriter) Write() error {
	err := m.blocks.add(m.part, m.olderLeft == 0)
	m.part = m.part[:0]
	if err != nil {
		return err
	}
	n, err := m.w.WriteAt(m.out.Bytes(), m.offset)
	m.offset += int64(n)
	m.out.Reset()
	return err
}

// End completes the checkpoint after all keys have been read. It writes the header last.
func (m *CheckpointWriter) End() error {
	if err := m.blocks.end(); err != nil {
		return err
	}
	if err := m.Write(); err != nil {
		return err
	}
	_, err := m.w.WriteAt(m.Header.encode(), 0)
	return err
}

// entryAt fills k with the state of a key as of rev, except for its older revisions. It returns the number of
// revisions that the key had then, or 0 if it did not exist.
func (x *Index) entryAt(id ID, rev int64, k *keyEntry) int {
	r := x.record(id)
	n := x.keys.countUpTo(r, rev)
	if n == 0 {
		return 0
	}
	k.key, k.newest = x.keys.appendKey(k.key[:0], id), x.keys.revision(r, n-1)
	k.created, k.version, k.lease = 0, 0, 0
	switch {
	case n == x.keys.revisions(r):
		if k.lease = x.Lease(id); r.live() {
			k.created, k.version = x.keys.generation(r)
		}
	case !k.newest.Tombstone:
		k.created, k.version = k.newest.Main, 1 // placeholders: replaying the later revision corrects them
	}
	return n
}
