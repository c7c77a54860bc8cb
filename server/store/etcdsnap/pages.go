package etcdsnap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/bbolt"
)

// bbolt trusts the pages that it reads. With a damaged page it panics, perhaps in a
// goroutine of its own, or follows pages in a circle. So a file is checked here first, page
// by page, if no SHA-256 has verified it, or if a client has sent it. The integers of the format are little
// endian on all machines for which this program is built.
//
//	page    id 8 | flags 2 | count 2 | overflow 4 | count elements | their bytes
//	branch  position 4 | key length 4 | page id 8
//	leaf    flags 4 | position 4 | key length 4 | value length 4
//	bucket  root page id 8 | sequence 8 | the page itself, when its id is 0
//
// A position is relative to its own element. overflow is the number of further pages that
// belong to this one.
const (
	pageHeaderBytes = 16
	elementBytes    = 16
	bucketBytes     = 16

	branchPage = 1
	leafPage   = 2
	bucketLeaf = 1

	// maxDepth is more than the depth of any tree, since a branch has at least two
	// children.
	maxDepth = 64

	// minPageBytes is the smallest page that bbolt looks for.
	minPageBytes = 1 << 10
	// maxPageBytes is the largest page of an operating system, which etcd's files have. maxBranchBytes is more
	// than a branch for short keys takes.
	maxPageBytes   = 64 << 10
	maxBranchBytes = 256 << 10
	// maxLargeRows is how many rows a page may have that is longer than usual: bbolt does not
	// divide pages with fewer than five rows.
	maxLargeRows = 4
)

var (
	errPage    = errors.New("it is damaged: its pages do not form a database")
	errLongRow = errors.New("it has a row that is too long")
)

// pageWalk walks the trees of a file.
type pageWalk struct {
	file     io.ReaderAt
	pageSize uint64
	// seen tells for each page of the file whether it was met already. A page must not be
	// in two places.
	seen []bool
	// rowBytes is the length of the longest row that may be there, and maxPages how many pages such rows
	// may take together; 0: there is no limit.
	rowBytes, maxPages uint64
}

func newPageWalk(file io.ReaderAt, tx *bbolt.Tx) *pageWalk {
	size := uint64(tx.DB().Info().PageSize)
	return &pageWalk{file: file, pageSize: size, seen: make([]bool, uint64(tx.Size())/size)}
}

// checkPages checks all buckets. rowBytes is the length of the longest row; 0: there is no limit.
func checkPages(file io.ReaderAt, tx *bbolt.Tx, rowBytes int) error {
	w := newPageWalk(file, tx)
	if rowBytes > 0 {
		w.rowBytes = uint64(rowBytes)
		w.maxPages = 2 + maxLargeRows*w.rowBytes/w.pageSize
	}
	return w.tree(uint64(tx.Cursor().Bucket().Root()), w.bucket)
}

// A bucketCheck checks the value of a bucket that is found in another one.
type bucketCheck func(value page) error

// noBucket refuses buckets inside the buckets of etcd, which has none there. Without a limit, they could be so
// deep that the stack of a goroutine does not suffice, which ends the process.
func noBucket(page) error { return fmt.Errorf("%w: a bucket inside a bucket", errPage) }

// tree checks the pages of one bucket, whose keys must ascend over all of them.
func (w *pageWalk) tree(root uint64, inner bucketCheck) error {
	var last []byte
	return w.page(root, 0, &last, inner)
}

func (w *pageWalk) page(id uint64, depth int, last *[]byte, inner bucketCheck) error {
	p, err := w.read(id, nil)
	if err != nil {
		return err
	}
	if depth > maxDepth {
		return fmt.Errorf("%w: too deep at page %d", errPage, id)
	}
	if p.flags() == leafPage {
		if depth > 0 && p.count() == 0 { // bbolt writes no such page, and may look for the last row for ever
			return fmt.Errorf("%w: leaf %d is empty", errPage, id)
		}
		return w.leaf(p, last, inner)
	}
	if p.flags() != branchPage || p.count() == 0 {
		return fmt.Errorf("%w: page %d is neither branch nor leaf", errPage, id)
	}
	if w.rowBytes > 0 && len(p) > maxBranchBytes { // it stays in memory with all branches above it
		return fmt.Errorf("%w: branch %d has %d bytes", errPage, id, len(p))
	}
	for i := range p.count() {
		at := p.element(i)
		if _, ok := p.part(at, p.u32(at), p.u32(at+4)); !ok {
			return fmt.Errorf("%w: element %d of page %d", errPage, i, id)
		}
		if err := w.page(p.u64(at+8), depth+1, last, inner); err != nil {
			return err
		}
	}
	return nil
}

// read reads a page with its overflow, and returns an error if it was read before. The page
// may use the memory of old, which is not needed any more.
func (w *pageWalk) read(id uint64, old page) (page, error) {
	n := uint64(len(w.seen))
	if id < 2 || id >= n {
		return nil, fmt.Errorf("%w: page %d of %d", errPage, id, n)
	}
	p, err := w.readPages(id, 1, old)
	if err != nil {
		return nil, err
	}
	pages := 1 + uint64(p.u32(12))
	if p.u64(0) != id || pages > n-id {
		return nil, fmt.Errorf("%w: page %d says that it is page %d", errPage, id, p.u64(0))
	}
	if w.maxPages > 0 && pages > w.maxPages {
		return nil, fmt.Errorf("%w: %d pages for a few rows", errLongRow, pages)
	}
	for i := id; i < id+pages; i++ {
		if w.seen[i] {
			return nil, fmt.Errorf("%w: page %d is in two places", errPage, i)
		}
		w.seen[i] = true
	}
	if pages > 1 {
		if p, err = w.readPages(id, pages, p); err != nil {
			return nil, err
		}
	}
	if !p.holds(p.count()) {
		return nil, fmt.Errorf("%w: page %d has %d elements", errPage, id, p.count())
	}
	return p, nil
}

func (w *pageWalk) readPages(id, n uint64, old page) (page, error) {
	p := slices.Grow(old[:0], int(n*w.pageSize))[:n*w.pageSize]
	_, err := w.file.ReadAt(p, int64(id*w.pageSize))
	return p, err
}

func (w *pageWalk) leaf(p page, last *[]byte, inner bucketCheck) error {
	for i := range p.count() {
		at := p.element(i)
		pos, keyLen, valueLen := p.u32(at+4), p.u32(at+8), p.u32(at+12)
		key, ok := p.part(at, pos, keyLen)
		value, ok2 := p.part(at, pos+keyLen, valueLen)
		if !ok || !ok2 || *last != nil && bytes.Compare(*last, key) >= 0 {
			return fmt.Errorf("%w: row %d of page %d", errPage, i, p.u64(0))
		}
		if len(key) == 0 || len(key) > bbolt.MaxKeySize { // bbolt could not write them again
			return fmt.Errorf("%w: a key of %d bytes in page %d", errPage, len(key), p.u64(0))
		}
		if n := uint64(len(key) + len(value)); w.rowBytes > 0 && n > w.rowBytes {
			return fmt.Errorf("%w: %d bytes, and %d are allowed", errLongRow, n, w.rowBytes)
		}
		*last = bytes.Clone(key)
		if p.u32(at)&bucketLeaf == 0 {
			continue
		}
		if err := inner(page(value)); err != nil {
			return err
		}
	}
	return nil
}

// bucket checks a bucket of etcd.
func (w *pageWalk) bucket(value page) error {
	if len(value) < bucketBytes {
		return fmt.Errorf("%w: a bucket of %d bytes", errPage, len(value))
	}
	if root := value.u64(0); root != 0 {
		return w.tree(root, noBucket)
	}
	inline := value[bucketBytes:]
	if len(inline) < pageHeaderBytes || inline.flags() != leafPage || !inline.holds(inline.count()) {
		return fmt.Errorf("%w: a small bucket", errPage)
	}
	var last []byte
	return w.leaf(inline, &last, noBucket)
}

// page has the bytes of a page. A position that was not checked must be read with part.
type page []byte

func (p page) u32(at int) uint32 { return binary.LittleEndian.Uint32(p[at:]) }
func (p page) u64(at int) uint64 { return binary.LittleEndian.Uint64(p[at:]) }
func (p page) flags() uint16     { return binary.LittleEndian.Uint16(p[8:]) }
func (p page) count() int        { return int(binary.LittleEndian.Uint16(p[10:])) }
func (p page) element(i int) int { return pageHeaderBytes + i*elementBytes }
func (p page) holds(n int) bool  { return p.element(n) <= len(p) }

// part returns n bytes at a position that is relative to an element. ok is false if the
// page does not have them.
func (p page) part(element int, pos, n uint32) (b []byte, ok bool) {
	from := uint64(element) + uint64(pos)
	to := from + uint64(n)
	if to > uint64(len(p)) {
		return nil, false
	}
	return p[from:to], true
}
