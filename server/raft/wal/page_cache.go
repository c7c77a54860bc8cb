package wal

// defaultPageBytes is the block size of the common file systems.
const defaultPageBytes = 4 << 10

func (l *Log) roundUpToPage(n int64) int64 {
	return (n + l.opts.PageBytes - 1) &^ (l.opts.PageBytes - 1)
}

// padToPage appends zeros to b, which will be written at offset, up to the end of the page in which a following sync
// mark ends. The kernel has to read a page that is not cached before it can change only a part of it.
func (l *Log) padToPage(s *segment, b []byte, offset int64) []byte {
	end := offset + int64(len(b))
	paddedEnd := min(l.roundUpToPage(end+recordHeaderBytes), s.sizeBytes)
	return append(b, zeroBuffer[:max(paddedEnd-end, 0)]...)
}

// uncacheUnusedSpace drops the pages after the records from the page cache. They must be synced. Large reads and writes
// leave large folios, and for each small append to one, the kernel would walk all of it and account it as written.
func (l *Log) uncacheUnusedSpace(s *segment) {
	if s.uncachedAtSizeBytes != s.sizeBytes {
		s.uncachedAtSizeBytes = s.sizeBytes
		s.file.DropCache(l.roundUpToPage(s.endOffset + recordHeaderBytes))
	}
}
