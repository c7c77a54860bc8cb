package etcdsnap

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
)

// minElementsPerPage is the minimum number of rows or children that the writer puts in a bbolt page before it
// starts the next one. If they do not fit, the page is extended with overflow pages.
const minElementsPerPage = 2

// boltTreeWriter builds bbolt B+ trees bottom-up from rows in ascending order, one tree at a time. It emits
// each page once, in the order of the page IDs, and holds only one unfinished page per tree level in memory.
// pages.go describes the page format.
type boltTreeWriter struct {
	pageSize int
	// layoutOnly makes the writer only assign page IDs, without copying values or emitting pages. This
	// computes the size of a database cheaply.
	layoutOnly bool
	// nextPageID is the ID that the next completed page will get.
	nextPageID uint64
	// currentPageByLevel holds the page that is being filled at each level of the current B+ tree. The leaves
	// are level 0.
	currentPageByLevel []*pageBuilder
	// lastKey is the key most recently added to the current tree. It is used to check that keys are
	// ascending.
	lastKey []byte
	// emittedPages holds the bytes of the completed pages that the caller has not written out yet. They are
	// the pages directly before nextPageID.
	emittedPages []byte
}

// pageBuilder accumulates the elements of a bbolt page that is not complete yet.
type pageBuilder struct {
	// encodedElements holds the page's element headers, and keyValueData holds their keys and values. The
	// headers are in bbolt's format, except that their data offsets are relative to keyValueData until the
	// page is encoded.
	encodedElements, keyValueData []byte
	// omittedValueBytes is the total length of the values that were not copied to keyValueData because the
	// writer only computes the layout. They still count toward the page's size.
	omittedValueBytes int
}

func newBoltTreeWriter(pageSize int, layoutOnly bool) *boltTreeWriter {
	return &boltTreeWriter{pageSize: pageSize, layoutOnly: layoutOnly, nextPageID: metaPageCount, currentPageByLevel: []*pageBuilder{{}}}
}

// addRow adds a row to the current tree. flags is bucketLeafFlag if the value is a bucket, and otherwise 0.
func (w *boltTreeWriter) addRow(flags uint32, key, value []byte) error {
	if len(key) == 0 || len(key) > bbolt.MaxKeySize {
		return fmt.Errorf("a key has %d bytes, but bbolt allows 1 to %d", len(key), bbolt.MaxKeySize)
	}
	if bytes.Compare(key, w.lastKey) <= 0 {
		return fmt.Errorf("key %x does not sort after key %x", key, w.lastKey)
	}
	w.lastKey = append(w.lastKey[:0], key...)
	p := w.ensurePageHasSpace(0, len(key)+len(value))
	e := binary.LittleEndian.AppendUint32(p.encodedElements, flags)
	e = binary.LittleEndian.AppendUint32(e, uint32(len(p.keyValueData)))
	e = binary.LittleEndian.AppendUint32(e, uint32(len(key)))
	p.encodedElements = binary.LittleEndian.AppendUint32(e, uint32(len(value)))
	p.keyValueData = append(p.keyValueData, key...)
	if w.layoutOnly {
		p.omittedValueBytes += len(value)
	} else {
		p.keyValueData = append(p.keyValueData, value...)
	}
	return nil
}

// finishBucket completes the current tree and returns the value that represents it in the parent bucket. Like
// bbolt, it inlines a tree that takes at most a quarter of a page.
func (w *boltTreeWriter) finishBucket() []byte {
	value := make([]byte, bucketHeaderBytes)
	if p := w.currentPageByLevel[0]; len(w.currentPageByLevel) == 1 && p.sizeBytes() <= w.pageSize/4 {
		value = p.encode(value, 0, 0, 1, p.sizeBytes())
		w.reset()
		return value
	}
	binary.LittleEndian.PutUint64(value, w.finishTree())
	return value
}

// finishTree completes the current tree and returns the ID of its root page.
func (w *boltTreeWriter) finishTree() (root uint64) {
	for level := 0; level+1 < len(w.currentPageByLevel); level++ {
		w.finishPage(level)
	}
	root = w.emitPage(len(w.currentPageByLevel) - 1)
	w.reset()
	return root
}

func (w *boltTreeWriter) reset() {
	w.currentPageByLevel = w.currentPageByLevel[:1]
	w.lastKey = w.lastKey[:0]
	w.currentPageByLevel[0].reset()
}

// addChildToBranch adds the page with the given ID and first key as a child of the branch page that is being
// filled at the given tree level.
func (w *boltTreeWriter) addChildToBranch(level int, key []byte, id uint64) {
	p := w.ensurePageHasSpace(level, len(key))
	e := binary.LittleEndian.AppendUint32(p.encodedElements, uint32(len(p.keyValueData)))
	e = binary.LittleEndian.AppendUint32(e, uint32(len(key)))
	p.encodedElements = binary.LittleEndian.AppendUint64(e, id)
	p.keyValueData = append(p.keyValueData, key...)
}

// ensurePageHasSpace returns the page that is being filled at a tree level. If another element with size bytes
// of data would not fit, it first completes that page and starts a new one.
func (w *boltTreeWriter) ensurePageHasSpace(level, size int) *pageBuilder {
	p := w.currentPageByLevel[level]
	switch {
	case p.elementCount() < minElementsPerPage || p.sizeBytes()+pageElementBytes+size <= w.pageSize:
	case level == 0:
		w.finishPage(level)
	case p.elementCount() > minElementsPerPage:
		// bbolt requires at least two children in every branch page, including the last one of a level. To
		// guarantee that, move this page's last child to the next page.
		key, id := p.removeLastChild()
		w.finishPage(level)
		w.addChildToBranch(level, key, id)
	}
	return p
}

// finishPage completes the page that is being filled at a tree level and adds it to its parent branch page.
// The next page of that level reuses its memory.
func (w *boltTreeWriter) finishPage(level int) {
	p := w.currentPageByLevel[level]
	id := w.emitPage(level)
	if level+1 == len(w.currentPageByLevel) {
		w.currentPageByLevel = append(w.currentPageByLevel, &pageBuilder{})
	}
	w.addChildToBranch(level+1, p.firstKey(level), id)
	p.reset()
}

// emitPage assigns the next page ID to the page that is being filled at a tree level, and appends the encoded
// page to emittedPages.
func (w *boltTreeWriter) emitPage(level int) (id uint64) {
	p := w.currentPageByLevel[level]
	id = w.nextPageID
	pages := (p.sizeBytes() + w.pageSize - 1) / w.pageSize
	w.nextPageID += uint64(pages)
	if !w.layoutOnly {
		w.emittedPages = p.encode(w.emittedPages, level, id, pages, pages*w.pageSize)
	}
	return id
}

func (p *pageBuilder) elementCount() int { return len(p.encodedElements) / pageElementBytes }

func (p *pageBuilder) sizeBytes() int {
	return pageHeaderBytes + len(p.encodedElements) + len(p.keyValueData) + p.omittedValueBytes
}

func (p *pageBuilder) reset() {
	*p = pageBuilder{encodedElements: p.encodedElements[:0], keyValueData: p.keyValueData[:0]}
}

// removeLastChild removes the last child from a branch page and returns that child's key and page ID.
func (p *pageBuilder) removeLastChild() (key []byte, id uint64) {
	last := len(p.encodedElements) - pageElementBytes
	from := binary.LittleEndian.Uint32(p.encodedElements[last:])
	key = bytes.Clone(p.keyValueData[from:])
	id = binary.LittleEndian.Uint64(p.encodedElements[last+8:])
	p.encodedElements = p.encodedElements[:last]
	p.keyValueData = p.keyValueData[:from]
	return key, id
}

func (p *pageBuilder) firstKey(level int) []byte {
	length := 4 // the key length field is 4 bytes into a branch element
	if level == 0 {
		length = 8
	}
	return p.keyValueData[:binary.LittleEndian.Uint32(p.encodedElements[length:])]
}

// encode appends the page to b, padded with zeros to sizeBytes.
func (p *pageBuilder) encode(b []byte, level int, id uint64, pages, sizeBytes int) []byte {
	flags := uint16(branchPageFlag)
	position := 0
	if level == 0 {
		flags = leafPageFlag
		position = 4
	}
	end := len(b) + sizeBytes
	b = appendPageHeader(b, id, flags, p.elementCount(), pages)
	for at := 0; at < len(p.encodedElements); at += pageElementBytes {
		e := p.encodedElements[at:]
		from := binary.LittleEndian.Uint32(e[position:]) + uint32(len(p.encodedElements)-at)
		binary.LittleEndian.PutUint32(e[position:], from)
	}
	b = append(append(b, p.encodedElements...), p.keyValueData...)
	return append(b, make([]byte, end-len(b))...)
}

func appendPageHeader(b []byte, id uint64, flags uint16, count, pages int) []byte {
	b = binary.LittleEndian.AppendUint64(b, id)
	b = binary.LittleEndian.AppendUint16(b, flags)
	b = binary.LittleEndian.AppendUint16(b, uint16(count))
	return binary.LittleEndian.AppendUint32(b, uint32(pages-1))
}
