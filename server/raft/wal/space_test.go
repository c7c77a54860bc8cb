package wal

import (
	"testing"

	"metastore.io/metastore/server/sys/disk"
)

func TestSpaceFollowsTheDataAndTheLoad(t *testing.T) {
	l := mustOpen(t, Options{FS: disk.OS(), Dir: t.TempDir()})
	defer l.Close()
	last := uint64(0)
	write := func(count, sizeBytes int) {
		for range count {
			last++
			must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(last, 1, 1, sizeBytes)}}))
		}
	}
	must(t, l.Adapt(30<<20, false))
	write(40, 1<<20)
	must(t, l.Compact(1, last))
	write(1, 10)
	must(t, l.Adapt(30<<20, false))
	if l.SizeBytes() > minAdaptedSegmentBytes || len(l.spares.files) != 5 {
		t.Fatalf("a busy log has %d live bytes and the spares %v", l.SizeBytes(), l.spares.files)
	}
	for range 5 {
		must(t, l.Adapt(30<<20, true))
	}
	if names, err := l.opts.FS.List(l.opts.Dir); err != nil || len(names) != 1+maxSpareSegments {
		t.Errorf("an idle log has the files %v, %v", names, err)
	}
	must(t, l.Adapt(1<<30, true))
	write(20, 1<<20)
	if l.SegmentCount() != 1 {
		t.Errorf("the log of a large store has %d segments for %d bytes", l.SegmentCount(), l.SizeBytes())
	}
}

// pageCacheFS models the page cache of the files that it opens, which start out uncached.
type pageCacheFS struct {
	disk.FS
	// pageReads counts partial writes to uncached pages, and amplifiedWrites small writes to pages that a large write
	// has cached.
	pageReads, amplifiedWrites int
}

type pageCacheFile struct {
	disk.File
	fs               *pageCacheFS
	folioBytesByPage map[int64]int
}

func (fs *pageCacheFS) Create(name string) (disk.File, error) { return fs.wrap(fs.FS.Create(name)) }
func (fs *pageCacheFS) Open(name string) (disk.File, error)   { return fs.wrap(fs.FS.Open(name)) }

func (fs *pageCacheFS) wrap(f disk.File, err error) (disk.File, error) {
	return &pageCacheFile{f, fs, map[int64]int{}}, err
}

func (f *pageCacheFile) WriteAt(b []byte, offset int64) (int, error) {
	end := offset + int64(len(b))
	for page := offset &^ (defaultPageBytes - 1); page < end; page += defaultPageBytes {
		switch f.folioBytesByPage[page] {
		case 0:
			f.folioBytesByPage[page] = len(b)
			if page < offset || page+defaultPageBytes > end {
				f.fs.pageReads++
			}
		case zeroBufferBytes:
			f.fs.amplifiedWrites++
		}
	}
	return f.File.WriteAt(b, offset)
}

func (f *pageCacheFile) DropCache(offset int64) {
	for page := range f.folioBytesByPage {
		if page >= offset {
			delete(f.folioBytesByPage, page)
		}
	}
}

func TestAppendsNeitherReadPagesNorDirtyLargeFolios(t *testing.T) {
	o := testOptions(newDisk(t, 1))
	fs := &pageCacheFS{FS: o.FS}
	o.FS = fs
	o.PageBytes = defaultPageBytes
	o.SegmentSizeBytes = 2 << 20
	l := mustOpen(t, o)
	const appends = 2000
	for i := uint64(1); i <= appends; i++ {
		must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(i, 1, 1, 3000+int(i))}}))
		must(t, l.Compact(1, i))
	}
	if fs.pageReads > 0 || fs.amplifiedWrites > appends/50 {
		t.Errorf("%d pages were read, and %d writes amplified", fs.pageReads, fs.amplifiedWrites)
	}
}
