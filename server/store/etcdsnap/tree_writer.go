package etcdsnap

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
)

// minElements is how many rows or children a page gets before the next page starts. A page with
// large elements overflows into the following pages.
const minElements = 2

// treeWriter builds bbolt B+trees bottom-up from rows in ascending order, one tree at a time. It
// emits each page once, in the order of the page IDs, and holds only one open page per level.
// pages.go describes the page format.
type treeWriter struct {
	pageSize int
	// layoutOnly makes the writer assign page IDs without copying values or emitting pages.
	layoutOnly bool
	// next is the ID of the next page.
	next uint64
	// levels holds the open page of each level of the current tree. The leaves are level 0.
	levels []*openPage
	// lastKey is the key of the last row of the current tree.
	lastKey []byte
	// emittedPages holds the complete pages that the caller has not taken yet. They end before nextPageID.
	out []byte
}

// openPage is a page that still accepts elements.
type openPage struct {
	// encodedElements are encoded as in the page, except that their positions are relative to keyValueData.
	elements, bytes []byte
	// omittedValueBytes is the length of the values that layoutOnly has left out of keyValueData.
	omittedBytes int
}

func newTreeWriter(pageSize int, layoutOnly bool) *treeWriter {
	return &treeWriter{pageSize: pageSize, layoutOnly: layoutOnly, next: metaPages, levels: []*openPage{{}}}
}

// put adds a row to the current tree. flags is bucketLeaf if the value is a bucket, and otherwise 0.
func (w *treeWriter) put(flags uint32, key, value []byte) error {
	if len(key) == 0 || len(key) > bbolt.MaxKeySize {
		return fmt.Errorf("a key has %d bytes, but bbolt allows 1 to %d", len(key), bbolt.MaxKeySize)
	}
	if bytes.Compare(key, w.lastKey) <= 0 {
		return fmt.Errorf("key %x does not sort after key %x", key, w.lastKey)
	}
	w.lastKey = append(w.lastKey[:0], key...)
	p := w.pageFor(0, len(key)+len(value))
	e := binary.LittleEndian.AppendUint32(p.elements, flags)
	e = binary.LittleEndian.AppendUint32(e, uint32(len(p.bytes)))
	e = binary.LittleEndian.AppendUint32(e, uint32(len(key)))
	p.elements = binary.LittleEndian.AppendUint32(e, uint32(len(value)))
	p.bytes = append(p.bytes, key...)
	if w.layoutOnly {
		p.omittedBytes += len(value)
	} else {
		p.bytes = append(p.bytes, value...)
	}
	return nil
}

// finishBucket completes the current tree and returns the value that represents it in the parent bucket. Like
// bbolt, it inlines a tree that takes at most a quarter of a page.
func (w *treeWriter) finishBucket() []byte {
	value := make([]byte, bucketBytes)
	if p := w.levels[0]; len(w.levels) == 1 && p.size() <= w.pageSize/4 {
		value = p.encode(value, 0, 0, 1, p.size())
		w.reset()
		return value
	}
	binary.LittleEndian.PutUint64(value, w.finish())
	return value
}

// finish completes the current tree and returns the ID of its root page.
func (w *treeWriter) finish() (root uint64) {
	for level := 0; level+1 < len(w.levels); level++ {
		w.closePage(level)
	}
	root = w.emit(len(w.levels) - 1)
	w.reset()
	return root
}

func (w *treeWriter) reset() {
	w.levels, w.lastKey = w.levels[:1], w.lastKey[:0]
	w.levels[0].reset()
}

// addChild adds a page to the open branch of a level.
func (w *treeWriter) addChild(level int, key []byte, id uint64) {
	p := w.pageFor(level, len(key))
	e := binary.LittleEndian.AppendUint32(p.elements, uint32(len(p.bytes)))
	e = binary.LittleEndian.AppendUint32(e, uint32(len(key)))
	p.elements = binary.LittleEndian.AppendUint64(e, id)
	p.bytes = append(p.bytes, key...)
}

// pageFor returns the open page of a level, after closing the previous one if an element with size
// bytes does not fit into it.
func (w *treeWriter) pageFor(level, size int) *openPage {
	p := w.levels[level]
	switch {
	case p.count() < minElements || p.size()+elementBytes+size <= w.pageSize:
	case level == 0:
		w.closePage(level)
	case p.count() > minElements:
		// bbolt needs two children in every branch, including the last one. So the next branch
		// starts with the last child of this one.
		key, id := p.takeLast()
		w.closePage(level)
		w.addChild(level, key, id)
	}
	return p
}

// closePage emits the open page of a level and adds it to its parent. The next page of the level
// reuses its memory.
func (w *treeWriter) closePage(level int) {
	p, id := w.levels[level], w.emit(level)
	if level+1 == len(w.levels) {
		w.levels = append(w.levels, &openPage{})
	}
	w.addChild(level+1, p.firstKey(level), id)
	p.reset()
}

// emitPage assigns the next ID to the open page of a level and appends the page to emittedPages.
func (w *treeWriter) emit(level int) (id uint64) {
	p, id := w.levels[level], w.next
	pages := (p.size() + w.pageSize - 1) / w.pageSize
	w.next += uint64(pages)
	if !w.layoutOnly {
		w.out = p.encode(w.out, level, id, pages, pages*w.pageSize)
	}
	return id
}

func (p *openPage) count() int { return len(p.elements) / elementBytes }

func (p *openPage) size() int {
	return pageHeaderBytes + len(p.elements) + len(p.bytes) + p.omittedBytes
}

func (p *openPage) reset() { *p = openPage{elements: p.elements[:0], bytes: p.bytes[:0]} }

// takeLast removes the last child of a branch.
func (p *openPage) takeLast() (key []byte, id uint64) {
	last := len(p.elements) - elementBytes
	from := binary.LittleEndian.Uint32(p.elements[last:])
	key, id = bytes.Clone(p.bytes[from:]), binary.LittleEndian.Uint64(p.elements[last+8:])
	p.elements, p.bytes = p.elements[:last], p.bytes[:from]
	return key, id
}

func (p *openPage) firstKey(level int) []byte {
	length := 4 // offset of the key length in a branch element
	if level == 0 {
		length = 8
	}
	return p.bytes[:binary.LittleEndian.Uint32(p.elements[length:])]
}

// encode appends the page to b, padded with zeros to sizeBytes.
func (p *openPage) encode(b []byte, level int, id uint64, pages, sizeBytes int) []byte {
	flags, position := uint16(branchPage), 0
	if level == 0 {
		flags, position = leafPage, 4
	}
	end := len(b) + sizeBytes
	b = appendPageHeader(b, id, flags, p.count(), pages)
	for at := 0; at < len(p.elements); at += elementBytes {
		e := p.elements[at:]
		from := binary.LittleEndian.Uint32(e[position:]) + uint32(len(p.elements)-at)
		binary.LittleEndian.PutUint32(e[position:], from)
	}
	b = append(append(b, p.elements...), p.bytes...)
	return append(b, make([]byte, end-len(b))...)
}

func appendPageHeader(b []byte, id uint64, flags uint16, count, pages int) []byte {
	b = binary.LittleEndian.AppendUint64(b, id)
	b = binary.LittleEndian.AppendUint16(b, flags)
	b = binary.LittleEndian.AppendUint16(b, uint16(count))
	return binary.LittleEndian.AppendUint32(b, uint32(pages-1))
}
