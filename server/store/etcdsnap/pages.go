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

// bbolt trusts the pages that it reads. On a corrupt page it panics, possibly in its own goroutine, or
// follows a cycle of pages forever. So a file is first checked here, page by page, if no SHA-256 hash has
// verified it or if a client uploaded it. The format's integers are little endian on all supported
// architectures.
//
//	page    id 8 | flags 2 | count 2 | overflow 4 | count elements | their bytes
//	branch  position 4 | key length 4 | page id 8
//	leaf    flags 4 | position 4 | key length 4 | value length 4
//	bucket  root page id 8 | sequence 8 | the inline page, if the root id is 0
//
// A position is relative to its element. overflow is the number of additional pages that belong to this page.
const (
	pageHeaderBytes = 16
	elementBytes    = 16
	bucketBytes     = 16

	branchPage = 1
	leafPage   = 2
	bucketLeaf = 1

	// maxDepth exceeds the depth of any valid tree, because a branch has at least two children.
	maxDepth = 64

	// minPageBytes is the smallest page size that bbolt supports.
	minPageBytes = 1 << 10
	// maxPageBytes is the largest OS page size, which determines the page size of etcd's files.
	// maxBranchBytes exceeds the size of any branch page with short keys.
	maxPageBytes   = 64 << 10
	maxBranchBytes = 256 << 10
	// maxLargeRows is the maximum number of rows in an oversized page: bbolt does not split pages with fewer
	// than five rows.
	maxLargeRows = 4
)

var (
	errCorruptPage = errors.New("the file is corrupt: its pages do not form a database")
	errRowTooLong  = errors.New("the file has a row that is too long")
)

// pageWalker traverses and validates the B+ trees of a file.
type pageWalker struct {
	file     io.ReaderAt
	pageSize uint64
	// seen records which pages have been visited. No page may be referenced twice.
	seen []bool
	// maxRowBytes is the maximum allowed row size, and maxPages is the maximum number of pages that a leaf
	// with such rows may span. 0 means no limit.
	maxRowBytes, maxPages uint64
}

func newPageWalker(file io.ReaderAt, tx *bbolt.Tx) *pageWalker {
	size := uint64(tx.DB().Info().PageSize)
	return &pageWalker{file: file, pageSize: size, seen: make([]bool, uint64(tx.Size())/size)}
}

// checkPages validates all buckets. maxRowBytes is the maximum allowed row size, or 0 for no limit.
func checkPages(file io.ReaderAt, tx *bbolt.Tx, maxRowBytes int) error {
	w := newPageWalker(file, tx)
	if maxRowBytes > 0 {
		w.maxRowBytes = uint64(maxRowBytes)
		w.maxPages = 2 + maxLargeRows*w.maxRowBytes/w.pageSize
	}
	return w.tree(uint64(tx.Cursor().Bucket().Root()), w.bucket)
}

// nestedBucketValidator validates the value of a nested bucket.
type bucketCheck func(value page) error

// rejectNestedBucket rejects buckets inside etcd's buckets, which never have any. Unlimited nesting could
// overflow the goroutine stack and crash the process.
func rejectNestedBucket(page) error {
	return fmt.Errorf("%w: unexpected nested bucket", errCorruptPage)
}

// tree validates the pages of one bucket, whose keys must be ascending across all pages.
func (w *pageWalker) tree(root uint64, inner bucketCheck) error {
	var last []byte
	return w.page(root, 0, &last, inner)
}

func (w *pageWalker) page(id uint64, depth int, last *[]byte, inner bucketCheck) error {
	p, err := w.read(id, nil)
	if err != nil {
		return err
	}
	if depth > maxDepth {
		return fmt.Errorf("%w: the tree is too deep at page %d", errCorruptPage, id)
	}
	if p.flags() == leafPage {
		if depth > 0 && p.count() == 0 { // bbolt never writes such a page, and may loop forever looking for the last row
			return fmt.Errorf("%w: leaf %d is empty", errCorruptPage, id)
		}
		return w.leaf(p, last, inner)
	}
	if p.flags() != branchPage || p.count() == 0 {
		return fmt.Errorf("%w: page %d is neither branch nor leaf", errCorruptPage, id)
	}
	if w.maxRowBytes > 0 && len(p) > maxBranchBytes { // the page stays in memory together with all its ancestors
		return fmt.Errorf("%w: branch %d has %d bytes", errCorruptPage, id, len(p))
	}
	for i := range p.count() {
		at := p.element(i)
		if _, ok := p.slice(at, p.u32(at), p.u32(at+4)); !ok {
			return fmt.Errorf("%w: element %d of page %d is invalid", errCorruptPage, i, id)
		}
		if err := w.page(p.u64(at+8), depth+1, last, inner); err != nil {
			return err
		}
	}
	return nil
}

// read reads a page with its overflow pages, and returns an error if it has been read before. The result may
// reuse the memory of old.
func (w *pageWalker) read(id uint64, old page) (page, error) {
	n := uint64(len(w.seen))
	if id < 2 || id >= n {
		return nil, fmt.Errorf("%w: page %d is out of range (%d pages)", errCorruptPage, id, n)
	}
	p, err := w.readPages(id, 1, old)
	if err != nil {
		return nil, err
	}
	pages := 1 + uint64(p.u32(12))
	if p.u64(0) != id || pages > n-id {
		return nil, fmt.Errorf("%w: page %d has the ID %d in its header", errCorruptPage, id, p.u64(0))
	}
	if w.maxPages > 0 && pages > w.maxPages {
		return nil, fmt.Errorf("%w: a few rows span %d pages", errRowTooLong, pages)
	}
	for i := id; i < id+pages; i++ {
		if w.seen[i] {
			return nil, fmt.Errorf("%w: page %d is referenced twice", errCorruptPage, i)
		}
		w.seen[i] = true
	}
	if pages > 1 {
		if p, err = w.readPages(id, pages, p); err != nil {
			return nil, err
		}
	}
	if !p.fitsElements(p.count()) {
		return nil, fmt.Errorf("%w: page %d has %d elements", errCorruptPage, id, p.count())
	}
	return p, nil
}

func (w *pageWalker) readPages(id, n uint64, old page) (page, error) {
	p := slices.Grow(old[:0], int(n*w.pageSize))[:n*w.pageSize]
	_, err := w.file.ReadAt(p, int64(id*w.pageSize))
	return p, err
}

func (w *pageWalker) leaf(p page, last *[]byte, inner bucketCheck) error {
	for i := range p.count() {
		at := p.element(i)
		pos, keyLen, valueLen := p.u32(at+4), p.u32(at+8), p.u32(at+12)
		key, ok := p.slice(at, pos, keyLen)
		value, ok2 := p.slice(at, pos+keyLen, valueLen)
		if !ok || !ok2 || *last != nil && bytes.Compare(*last, key) >= 0 {
			return fmt.Errorf("%w: row %d of page %d is invalid", errCorruptPage, i, p.u64(0))
		}
		if len(key) == 0 || len(key) > bbolt.MaxKeySize { // bbolt could not write such a key
			return fmt.Errorf("%w: invalid key length %d in page %d", errCorruptPage, len(key), p.u64(0))
		}
		if n := uint64(len(key) + len(value)); w.maxRowBytes > 0 && n > w.maxRowBytes {
			return fmt.Errorf("%w: it has %d bytes, but the limit is %d", errRowTooLong, n, w.maxRowBytes)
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

// bucket validates one of etcd's top-level buckets.
func (w *pageWalker) bucket(value page) error {
	if len(value) < bucketBytes {
		return fmt.Errorf("%w: a bucket header has only %d bytes", errCorruptPage, len(value))
	}
	if root := value.u64(0); root != 0 {
		return w.tree(root, rejectNestedBucket)
	}
	inline := value[bucketBytes:]
	if len(inline) < pageHeaderBytes || inline.flags() != leafPage || !inline.fitsElements(inline.count()) {
		return fmt.Errorf("%w: an inline bucket is invalid", errCorruptPage)
	}
	var last []byte
	return w.leaf(inline, &last, rejectNestedBucket)
}

// boltPage holds the bytes of a bbolt page. Positions that have not been validated must be read with
// elementData.
type page []byte

func (p page) u32(at int) uint32       { return binary.LittleEndian.Uint32(p[at:]) }
func (p page) u64(at int) uint64       { return binary.LittleEndian.Uint64(p[at:]) }
func (p page) flags() uint16           { return binary.LittleEndian.Uint16(p[8:]) }
func (p page) count() int              { return int(binary.LittleEndian.Uint16(p[10:])) }
func (p page) element(i int) int       { return pageHeaderBytes + i*elementBytes }
func (p page) fitsElements(n int) bool { return p.element(n) <= len(p) }

// slice returns n bytes at a position relative to an element. ok is false if they are outside the page.
func (p page) slice(element int, pos, n uint32) (b []byte, ok bool) {
	from := uint64(element) + uint64(pos)
	to := from + uint64(n)
	if to > uint64(len(p)) {
		return nil, false
	}
	return p[from:to], true
}
