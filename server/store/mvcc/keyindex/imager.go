package keyindex

import (
	"bytes"
	"io"
)

// Imager writes the image of an index. The index may change between its calls, but nothing may
// be removed from it.
type Imager struct {
	// Header names the rows. Revisions after Header.Revision are left out. If there are some,
	// the image is of use only together with their rows.
	Header ImageHeader
	// Needs is the newest revision whose rows have to be there when the image is used.
	Needs int64

	w io.WriterAt
	// out has blocks that are complete but not written. They belong at offset.
	out    bytes.Buffer
	offset int64
	blocks *imageWriter
	key    imageKey
	// part holds the result of Read, for Write.
	part []byte
	// next is the key where Read goes on. If Read is amid this key, left is how many of its
	// revisions are still to be read, which are the oldest ones, and newer is the main revision
	// after them.
	next  []byte
	left  int
	newer int64
}

// NewImager returns an imager that has read nothing.
func NewImager(w io.WriterAt, h ImageHeader) *Imager {
	m := &Imager{Header: h, w: w, offset: imageHeaderBytes}
	m.blocks = newImageWriter(&m.out)
	return m
}

// Read reads up to n revisions, and tells whether there are more. The index must not change
// meanwhile. Read leaves the slow work to Write, which has to follow.
func (m *Imager) Read(x *Index, n int) (more bool) {
	x.Ascend(m.next, nil, func(id ID, _ bool) bool {
		blockEnds := m.left == 0 && len(m.blocks.block)+len(m.part) >= imageBlockBytes
		if more = n <= 0 || blockEnds; !more {
			n = m.readKey(x, id, n)
			more = m.left > 0
		}
		if more {
			m.next = x.AppendKey(m.next[:0], id)
		}
		return !more
	})
	return more
}

// readKey reads up to n revisions of a key, the newest first. It returns n minus the number that
// it has read.
func (m *Imager) readKey(x *Index, id ID, n int) int {
	if m.left == 0 {
		n--
		count := x.describe(id, m.Header.Revision, &m.key)
		if count == 0 {
			return n
		}
		r := x.record(id)
		if newest := x.keys.revision(r, x.keys.revisions(r)-1).Main; newest > m.Header.Revision {
			m.Needs = max(m.Needs, newest)
		}
		m.Header.keys++
		m.left, m.newer = count-1, m.key.newest.Main
		m.part = m.blocks.begin(m.part, &m.key, m.left)
	}
	older := x.keys.older(x.record(id))
	for ; n > 0 && m.left > 0; n-- {
		m.left--
		at := olderAt(older, m.left)
		m.part = appendOlder(m.part, m.newer, at)
		m.newer = at.Main
	}
	return n
}

// Write writes what was read.
func (m *Imager) Write() error {
	err := m.blocks.add(m.part, m.left == 0)
	m.part = m.part[:0]
	if err != nil {
		return err
	}
	n, err := m.w.WriteAt(m.out.Bytes(), m.offset)
	m.offset += int64(n)
	m.out.Reset()
	return err
}

// End completes the image after all keys were read. The header is written last.
func (m *Imager) End() error {
	if err := m.blocks.end(); err != nil {
		return err
	}
	if err := m.Write(); err != nil {
		return err
	}
	_, err := m.w.WriteAt(m.Header.encode(), 0)
	return err
}

// describe fills k with what the index knew of a key at a revision, except for the older revisions.
// It returns how many revisions the key had; 0: there was no such key.
func (x *Index) describe(id ID, rev int64, k *imageKey) int {
	r := x.record(id)
	n := x.keys.upTo(r, rev)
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
		k.created, k.version = k.newest.Main, 1 // placeholders: the row of a later revision corrects them
	}
	return n
}
