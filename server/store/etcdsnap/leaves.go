package etcdsnap

import (
	"fmt"
	"io"

	"go.etcd.io/bbolt"
)

// leafReadBytes is how much is read at once when leaf pages are consecutive.
const leafReadBytes = 256 << 10

// leaves returns the leaf page IDs of a tree in key order. All leaves are on the same level, so it reads only
// the branch pages and the first leaf.
func (w *pageWalker) leaves(root uint64) ([]uint64, error) {
	var p page
	for level := []uint64{root}; ; {
		var below []uint64
		for i, id := range level {
			var err error
			if p, err = w.read(id, p); err != nil {
				return nil, err
			}
			if i == 0 && p.flags() == leafPage {
				return level, nil
			}
			if p.flags() != branchPage || p.count() == 0 {
				return nil, fmt.Errorf("%w: page %d is not a branch", errCorruptPage, id)
			}
			for e := range p.count() {
				below = append(below, p.u64(p.element(e)+8))
			}
		}
		level = below
	}
}

// leafReader reads the rows of leaf pages into a reused buffer. That is much cheaper than mmap, which incurs
// a page fault on the first access to each page.
type leafReader struct {
	file io.ReaderAt
	// pages is the number of pages in the file.
	pages, pageSize uint64
	// ids lists the leaves that remain to be read.
	ids []uint64
	// buffer holds consecutive pages of the file, starting at firstBufferedPageID.
	buffer []byte
	first  uint64
}

// rows calls fn for all rows. fn must not retain the slices.
func (r *leafReader) rows(fn func(key, value []byte) error) error {
	for ; len(r.ids) > 0; r.ids = r.ids[1:] {
		p, err := r.page()
		if err != nil {
			return err
		}
		if err := p.rows(fn); err != nil {
			return err
		}
	}
	return nil
}

// page returns the next page, including its overflow pages.
func (r *leafReader) page() (page, error) {
	id := r.ids[0]
	if p, ok := r.buffered(id); ok {
		return p, r.check(p, id)
	}
	if err := r.fill(id, r.readAheadPages()); err != nil {
		return nil, err
	}
	if p, ok := r.buffered(id); ok {
		return p, r.check(p, id)
	}
	if err := r.fill(id, 1+uint64(page(r.buffer).u32(12))); err != nil {
		return nil, err
	}
	return r.buffer, r.check(r.buffer, id)
}

// buffered returns a page if it is entirely in the buffer.
func (r *leafReader) buffered(id uint64) (page, bool) {
	if id < r.first || id-r.first >= uint64(len(r.buffer))/r.pageSize {
		return nil, false
	}
	rest := page(r.buffer[(id-r.first)*r.pageSize:])
	size := (1 + uint64(rest.u32(12))) * r.pageSize
	if size > uint64(len(rest)) {
		return nil, false
	}
	return rest[:size], true
}

// readAheadPages returns how many pages to read at once: the next leaf and the leaves that closely follow it.
func (r *leafReader) readAheadPages() uint64 {
	first, end := r.ids[0], r.ids[0]+1
	for _, id := range r.ids[1:] {
		if id < end || (id-first+1)*r.pageSize > leafReadBytes {
			break
		}
		end = id + 1
	}
	return end - first
}

// fill reads n pages into the buffer, starting at page id.
func (r *leafReader) fill(id, n uint64) error {
	if id >= r.pages || n > r.pages-id {
		return fmt.Errorf("%w: page %d is out of range (%d pages)", errCorruptPage, id+n-1, r.pages)
	}
	size := n * r.pageSize
	if uint64(cap(r.buffer)) < size {
		r.buffer = make([]byte, max(size, leafReadBytes))
	}
	r.buffer, r.first = r.buffer[:size], id
	if _, err := r.file.ReadAt(r.buffer, int64(id*r.pageSize)); err != nil {
		r.buffer = r.buffer[:0]
		return fmt.Errorf("read page %d: %w", id, err)
	}
	return nil
}

func (r *leafReader) check(p page, id uint64) error {
	if p.u64(0) != id || p.flags() != leafPage || !p.fitsElements(p.count()) {
		return fmt.Errorf("%w: page %d is not a leaf", errCorruptPage, id)
	}
	return nil
}

// rows calls fn for the rows of a leaf.
func (p page) rows(fn func(key, value []byte) error) error {
	for i := range p.count() {
		at := p.element(i)
		pos, keyLen, valueLen := p.u32(at+4), p.u32(at+8), p.u32(at+12)
		key, ok := p.slice(at, pos, keyLen)
		value, ok2 := p.slice(at, pos+keyLen, valueLen)
		if !ok || !ok2 {
			return fmt.Errorf("%w: row %d of page %d is invalid", errCorruptPage, i, p.u64(0))
		}
		if err := fn(key, value); err != nil {
			return err
		}
	}
	return nil
}

// rowSource calls fn for its rows in ascending order. fn must not retain the slices.
type rowSource func(fn func(key, value []byte) error) error

// leafPagesPerIterator is the number of leaf pages that justifies another rowIterator and its goroutine.
const leavesPerSource = 1 << 10

// sources splits the rows of a bucket into up to maxSources consecutive ranges, which can be read
// concurrently.
func (f *File) sources(tx *bbolt.Tx, b *bbolt.Bucket, maxSources int) ([]rowSource, error) {
	root := uint64(b.Root())
	if root == 0 { // an inline bucket has no page of its own
		return []rowSource{b.ForEach}, nil
	}
	w := newPageWalker(f.file, tx)
	ids, err := w.leaves(root)
	if err != nil {
		return nil, err
	}
	n := min(maxSources, 1+len(ids)/leavesPerSource)
	all := make([]rowSource, n)
	for i := range all {
		r := &leafReader{file: f.file, pages: uint64(len(w.seen)), pageSize: w.pageSize, ids: ids[i*len(ids)/n : (i+1)*len(ids)/n]}
		all[i] = r.rows
	}
	return all, nil
}
