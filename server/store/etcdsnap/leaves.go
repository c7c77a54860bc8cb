package etcdsnap

import (
	"fmt"
	"io"

	"go.etcd.io/bbolt"
)

// maxReadAheadBytes is the maximum size of one read that fetches several consecutive bbolt leaf pages.
const maxReadAheadBytes = 256 << 10

// leafPageIDs returns the IDs of the leaf pages of the bbolt B+ tree with the given root page, in key order.
// All leaves are at the same depth, so it needs to read only the branch pages and the first leaf.
func (w *pageWalker) leafPageIDs(root uint64) ([]uint64, error) {
	var p boltPage
	for level := []uint64{root}; ; {
		var below []uint64
		for i, id := range level {
			var err error
			if p, err = w.readUnvisitedPage(id, p); err != nil {
				return nil, err
			}
			if i == 0 && p.flags() == leafPageFlag {
				return level, nil
			}
			if p.flags() != branchPageFlag || p.elementCount() == 0 {
				return nil, fmt.Errorf("%w: page %d is not a branch", errCorruptPage, id)
			}
			for e := range p.elementCount() {
				below = append(below, p.uint64At(p.elementOffset(e)+8))
			}
		}
		level = below
	}
}

// leafPageReader reads the rows of bbolt leaf pages from the file into a reused buffer. That is much cheaper
// than bbolt's mmap, which incurs a page fault on the first access to each page.
type leafPageReader struct {
	file io.ReaderAt
	// filePageCount is the number of pages in the file.
	filePageCount, pageSize uint64
	// remainingLeafIDs lists the IDs of the leaf pages that remain to be read, in key order.
	remainingLeafIDs []uint64
	// buffer holds consecutive pages of the file, starting at firstBufferedPageID.
	buffer              []byte
	firstBufferedPageID uint64
}

// forEachRow calls fn for each row of the remaining leaf pages, in key order. fn must not retain the slices.
func (r *leafPageReader) forEachRow(fn func(key, value []byte) error) error {
	for ; len(r.remainingLeafIDs) > 0; r.remainingLeafIDs = r.remainingLeafIDs[1:] {
		p, err := r.nextPage()
		if err != nil {
			return err
		}
		if err := p.forEachRow(fn); err != nil {
			return err
		}
	}
	return nil
}

// nextPage returns the first of the remaining leaf pages, including its overflow pages.
func (r *leafPageReader) nextPage() (boltPage, error) {
	id := r.remainingLeafIDs[0]
	if p, ok := r.bufferedPage(id); ok {
		return p, r.checkIsLeafPage(p, id)
	}
	if err := r.fillBuffer(id, r.readAheadPageCount()); err != nil {
		return nil, err
	}
	if p, ok := r.bufferedPage(id); ok {
		return p, r.checkIsLeafPage(p, id)
	}
	if err := r.fillBuffer(id, 1+uint64(boltPage(r.buffer).uint32At(12))); err != nil {
		return nil, err
	}
	return r.buffer, r.checkIsLeafPage(r.buffer, id)
}

// bufferedPage returns a page if it is entirely in the buffer.
func (r *leafPageReader) bufferedPage(id uint64) (boltPage, bool) {
	if id < r.firstBufferedPageID || id-r.firstBufferedPageID >= uint64(len(r.buffer))/r.pageSize {
		return nil, false
	}
	rest := boltPage(r.buffer[(id-r.firstBufferedPageID)*r.pageSize:])
	size := (1 + uint64(rest.uint32At(12))) * r.pageSize
	if size > uint64(len(rest)) {
		return nil, false
	}
	return rest[:size], true
}

// readAheadPageCount returns how many pages to read at once: the next leaf and the leaves that closely follow it.
func (r *leafPageReader) readAheadPageCount() uint64 {
	first := r.remainingLeafIDs[0]
	end := r.remainingLeafIDs[0] + 1
	for _, id := range r.remainingLeafIDs[1:] {
		if id < end || (id-first+1)*r.pageSize > maxReadAheadBytes {
			break
		}
		end = id + 1
	}
	return end - first
}

// fillBuffer reads n pages into the buffer, starting at page id.
func (r *leafPageReader) fillBuffer(id, n uint64) error {
	if id >= r.filePageCount || n > r.filePageCount-id {
		return fmt.Errorf("%w: page %d is out of range (%d pages)", errCorruptPage, id+n-1, r.filePageCount)
	}
	size := n * r.pageSize
	if uint64(cap(r.buffer)) < size {
		r.buffer = make([]byte, max(size, maxReadAheadBytes))
	}
	r.buffer = r.buffer[:size]
	r.firstBufferedPageID = id
	if _, err := r.file.ReadAt(r.buffer, int64(id*r.pageSize)); err != nil {
		r.buffer = r.buffer[:0]
		return fmt.Errorf("read page %d: %w", id, err)
	}
	return nil
}

func (r *leafPageReader) checkIsLeafPage(p boltPage, id uint64) error {
	if p.uint64At(0) != id || p.flags() != leafPageFlag || !p.fitsElements(p.elementCount()) {
		return fmt.Errorf("%w: page %d is not a leaf", errCorruptPage, id)
	}
	return nil
}

// forEachRow calls fn for each key and value in a bbolt leaf page.
func (p boltPage) forEachRow(fn func(key, value []byte) error) error {
	for i := range p.elementCount() {
		at := p.elementOffset(i)
		pos := p.uint32At(at + 4)
		keyLen := p.uint32At(at + 8)
		valueLen := p.uint32At(at + 12)
		key, ok := p.elementData(at, pos, keyLen)
		value, ok2 := p.elementData(at, pos+keyLen, valueLen)
		if !ok || !ok2 {
			return fmt.Errorf("%w: row %d of page %d is invalid", errCorruptPage, i, p.uint64At(0))
		}
		if err := fn(key, value); err != nil {
			return err
		}
	}
	return nil
}

// rowIterator calls fn for each row of a key range, in ascending key order. fn must not retain the slices.
type rowIterator func(fn func(key, value []byte) error) error

// leafPagesPerGoroutine is how many leaf pages a bucket must have for each additional goroutine that reads
// it.
const leafPagesPerGoroutine = 1 << 10

// splitBucketRows splits the rows of a bucket into up to maxSources consecutive ranges, which can be read
// concurrently.
func (f *File) splitBucketRows(tx *bbolt.Tx, b *bbolt.Bucket, maxSources int) ([]rowIterator, error) {
	root := uint64(b.Root())
	if root == 0 { // an inline bucket has no page of its own
		return []rowIterator{b.ForEach}, nil
	}
	w := newPageWalker(f.file, tx)
	ids, err := w.leafPageIDs(root)
	if err != nil {
		return nil, err
	}
	n := min(maxSources, 1+len(ids)/leafPagesPerGoroutine)
	all := make([]rowIterator, n)
	for i := range all {
		r := &leafPageReader{
			file: f.file, filePageCount: uint64(len(w.visitedByPageID)), pageSize: w.pageSize,
			remainingLeafIDs: ids[i*len(ids)/n : (i+1)*len(ids)/n],
		}
		all[i] = r.forEachRow
	}
	return all, nil
}
