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
	pageHeaderBytes   = 16
	pageElementBytes  = 16
	bucketHeaderBytes = 16

	branchPageFlag = 1
	leafPageFlag   = 2
	bucketLeafFlag = 1

	// maxTreeDepth exceeds the depth of any valid bbolt tree, because each branch page has at least two
	// children. A deeper tree is corrupt.
	maxTreeDepth = 64

	// minPageBytes is the smallest page size that bbolt supports.
	minPageBytes = 1 << 10
	// maxPageBytes is the largest bbolt page size that is accepted. etcd uses the OS page size, which is at
	// most 64 KiB.
	maxPageBytes = 64 << 10
	// maxBranchPageBytes limits the size of a branch page, including its overflow pages, in an uploaded file.
	// etcd's keys are short, so its branch pages are always smaller.
	maxBranchPageBytes = 256 << 10
	// maxRowsInOversizedPage is the maximum number of rows in a leaf that exceeds the page size. bbolt splits
	// such a leaf only if it has five or more rows.
	maxRowsInOversizedPage = 4
)

var (
	errCorruptPage = errors.New("the file is corrupt: invalid bbolt page structure")
	errRowTooLong  = errors.New("the file has a row that is too long")
)

// pageWalker traverses and validates the B+ trees of a bbolt file.
type pageWalker struct {
	file     io.ReaderAt
	pageSize uint64
	// visitedByPageID records which pages have been visited. No page may be referenced twice.
	visitedByPageID []bool
	// maxRowBytes is the maximum allowed row size. maxPagesPerLeaf is the most pages that one leaf can span
	// if its rows respect that size. For both, 0 means no limit.
	maxRowBytes, maxPagesPerLeaf uint64
}

func newPageWalker(file io.ReaderAt, tx *bbolt.Tx) *pageWalker {
	size := uint64(tx.DB().Info().PageSize)
	return &pageWalker{file: file, pageSize: size, visitedByPageID: make([]bool, uint64(tx.Size())/size)}
}

// validatePages checks the page structure of all buckets in a bbolt file. maxRowBytes is the maximum allowed
// row size, or 0 for no limit.
func validatePages(file io.ReaderAt, tx *bbolt.Tx, maxRowBytes int) error {
	w := newPageWalker(file, tx)
	if maxRowBytes > 0 {
		w.maxRowBytes = uint64(maxRowBytes)
		w.maxPagesPerLeaf = 2 + maxRowsInOversizedPage*w.maxRowBytes/w.pageSize
	}
	return w.validateTree(uint64(tx.Cursor().Bucket().Root()), w.validateBucket)
}

// nestedBucketValidator is called for each leaf element that is itself a bucket. value holds that bucket's
// header.
type nestedBucketValidator func(value boltPage) error

// rejectNestedBucket is a nestedBucketValidator that always fails, because etcd never nests buckets.
// Following unlimited nesting in a crafted file could overflow the goroutine stack and crash the process.
func rejectNestedBucket(boltPage) error {
	return fmt.Errorf("%w: unexpected nested bucket", errCorruptPage)
}

// validateTree validates the pages of one bucket, whose keys must be ascending across all pages.
func (w *pageWalker) validateTree(root uint64, inner nestedBucketValidator) error {
	var last []byte
	return w.validatePage(root, 0, &last, inner)
}

func (w *pageWalker) validatePage(id uint64, depth int, last *[]byte, inner nestedBucketValidator) error {
	p, err := w.readUnvisitedPage(id, nil)
	if err != nil {
		return err
	}
	if depth > maxTreeDepth {
		return fmt.Errorf("%w: the tree is too deep at page %d", errCorruptPage, id)
	}
	if p.flags() == leafPageFlag {
		// bbolt never writes an empty non-root leaf, and its cursor may loop forever on one while looking for
		// the last row.
		if depth > 0 && p.elementCount() == 0 {
			return fmt.Errorf("%w: leaf page %d is empty", errCorruptPage, id)
		}
		return w.validateLeaf(p, last, inner)
	}
	if p.flags() != branchPageFlag || p.elementCount() == 0 {
		return fmt.Errorf("%w: page %d is neither branch nor leaf", errCorruptPage, id)
	}
	// Limit the size of branch pages, because all branch pages on the path from the root are held in memory
	// at once.
	if w.maxRowBytes > 0 && len(p) > maxBranchPageBytes {
		return fmt.Errorf("%w: branch page %d is too large (%d bytes)", errCorruptPage, id, len(p))
	}
	for i := range p.elementCount() {
		at := p.elementOffset(i)
		if _, ok := p.elementData(at, p.uint32At(at), p.uint32At(at+4)); !ok {
			return fmt.Errorf("%w: element %d of page %d is invalid", errCorruptPage, i, id)
		}
		if err := w.validatePage(p.uint64At(at+8), depth+1, last, inner); err != nil {
			return err
		}
	}
	return nil
}

// readUnvisitedPage reads a page with its overflow pages. It returns an error if the page has been read
// before, because a valid file references each page only once. The result may reuse the memory of old.
func (w *pageWalker) readUnvisitedPage(id uint64, old boltPage) (boltPage, error) {
	n := uint64(len(w.visitedByPageID))
	if id < 2 || id >= n {
		return nil, fmt.Errorf("%w: page %d is out of range (%d pages)", errCorruptPage, id, n)
	}
	p, err := w.readPages(id, 1, old)
	if err != nil {
		return nil, err
	}
	pages := 1 + uint64(p.uint32At(12))
	if p.uint64At(0) != id || pages > n-id {
		return nil, fmt.Errorf("%w: page %d has the ID %d in its header", errCorruptPage, id, p.uint64At(0))
	}
	if w.maxPagesPerLeaf > 0 && pages > w.maxPagesPerLeaf {
		return nil, fmt.Errorf("%w: a single bbolt page and its overflow span %d pages", errRowTooLong, pages)
	}
	for i := id; i < id+pages; i++ {
		if w.visitedByPageID[i] {
			return nil, fmt.Errorf("%w: page %d is referenced twice", errCorruptPage, i)
		}
		w.visitedByPageID[i] = true
	}
	if pages > 1 {
		if p, err = w.readPages(id, pages, p); err != nil {
			return nil, err
		}
	}
	if !p.fitsElements(p.elementCount()) {
		return nil, fmt.Errorf("%w: page %d has %d elements", errCorruptPage, id, p.elementCount())
	}
	return p, nil
}

func (w *pageWalker) readPages(id, n uint64, old boltPage) (boltPage, error) {
	p := slices.Grow(old[:0], int(n*w.pageSize))[:n*w.pageSize]
	_, err := w.file.ReadAt(p, int64(id*w.pageSize))
	return p, err
}

func (w *pageWalker) validateLeaf(p boltPage, last *[]byte, inner nestedBucketValidator) error {
	for i := range p.elementCount() {
		at := p.elementOffset(i)
		pos := p.uint32At(at + 4)
		keyLen := p.uint32At(at + 8)
		valueLen := p.uint32At(at + 12)
		key, ok := p.elementData(at, pos, keyLen)
		value, ok2 := p.elementData(at, pos+keyLen, valueLen)
		outOfOrder := *last != nil && bytes.Compare(*last, key) >= 0
		if !ok || !ok2 || outOfOrder {
			return fmt.Errorf("%w: row %d of page %d is invalid", errCorruptPage, i, p.uint64At(0))
		}
		if len(key) == 0 || len(key) > bbolt.MaxKeySize { // bbolt never writes an empty or oversized key
			return fmt.Errorf("%w: invalid key length %d in page %d", errCorruptPage, len(key), p.uint64At(0))
		}
		if n := uint64(len(key) + len(value)); w.maxRowBytes > 0 && n > w.maxRowBytes {
			return fmt.Errorf("%w: it has %d bytes, but the limit is %d", errRowTooLong, n, w.maxRowBytes)
		}
		*last = bytes.Clone(key)
		if p.uint32At(at)&bucketLeafFlag == 0 {
			continue
		}
		if err := inner(boltPage(value)); err != nil {
			return err
		}
	}
	return nil
}

// validateBucket validates one of etcd's top-level buckets.
func (w *pageWalker) validateBucket(value boltPage) error {
	if len(value) < bucketHeaderBytes {
		return fmt.Errorf("%w: a bucket header has only %d bytes", errCorruptPage, len(value))
	}
	if root := value.uint64At(0); root != 0 {
		return w.validateTree(root, rejectNestedBucket)
	}
	inline := value[bucketHeaderBytes:]
	if len(inline) < pageHeaderBytes || inline.flags() != leafPageFlag || !inline.fitsElements(inline.elementCount()) {
		return fmt.Errorf("%w: an inline bucket is invalid", errCorruptPage)
	}
	var last []byte
	return w.validateLeaf(inline, &last, rejectNestedBucket)
}

// boltPage holds the bytes of a bbolt page. Use elementData, which checks bounds, to follow an offset from
// the file that has not been validated.
type boltPage []byte

func (p boltPage) uint32At(at int) uint32  { return binary.LittleEndian.Uint32(p[at:]) }
func (p boltPage) uint64At(at int) uint64  { return binary.LittleEndian.Uint64(p[at:]) }
func (p boltPage) flags() uint16           { return binary.LittleEndian.Uint16(p[8:]) }
func (p boltPage) elementCount() int       { return int(binary.LittleEndian.Uint16(p[10:])) }
func (p boltPage) elementOffset(i int) int { return pageHeaderBytes + i*pageElementBytes }
func (p boltPage) fitsElements(n int) bool { return p.elementOffset(n) <= len(p) }

// elementData returns the n bytes that start pos bytes after the page element at offset element. ok is false
// if they extend beyond the page.
func (p boltPage) elementData(element int, pos, n uint32) (b []byte, ok bool) {
	from := uint64(element) + uint64(pos)
	to := from + uint64(n)
	if to > uint64(len(p)) {
		return nil, false
	}
	return p[from:to], true
}
