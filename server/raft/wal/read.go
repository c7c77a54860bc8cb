package wal

import (
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	// maxCoalescedReadBytes limits the size of one disk read that covers several entries. A single larger
	// entry is still read at once. Entries share a read only if they are at most maxReadGapBytes apart in the
	// file.
	maxCoalescedReadBytes = 1 << 20
	maxReadGapBytes       = 4 << 10
)

// Entries returns the entries in the range [lo, hi), limited to an encoded size of maxBytes but including at
// least one. The caller may modify the slice, but not the entries. It returns raft.ErrCompacted or
// raft.ErrUnavailable if the range is not in the log, and an error that wraps ErrCorrupt if an entry on disk
// is corrupt.
func (g *Group) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	onDisk, cached, err := g.locateEntries(lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	defer unpinSegments(onDisk)
	entries := make([]*raftpb.Entry, 0, len(onDisk)+len(cached))
	for len(onDisk[len(entries):]) > 0 {
		entries, err = readAdjacentEntries(entries, lo+uint64(len(entries)), onDisk[len(entries):])
		if err != nil {
			return nil, fmt.Errorf("read entry %d of group %d: %w", lo+uint64(len(entries)), g.id, err)
		}
	}
	return limitEntriesToSize(append(entries, cached...), maxBytes), nil
}

// locateEntries selects the entries in [lo, hi) that fit into maxBytes, and possibly a few more. It returns
// the locations of the older entries, which must be read from disk, as onDisk, and the newer entries from the
// cache as cached. It pins the segments in onDisk, so that they are not recycled until the caller unpins
// them.
func (g *Group) locateEntries(lo, hi, maxBytes uint64) (onDisk []entryLocation, cached []*raftpb.Entry, err error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case lo <= g.lastCompacted.Index:
		return nil, nil, raft.ErrCompacted
	case hi > g.lastIndex()+1 || lo > hi:
		return nil, nil, raft.ErrUnavailable
	}
	from := lo - g.lastCompacted.Index - 1
	locations := g.entryLocations[from : from+g.countEntriesWithinSize(lo, hi, maxBytes)]
	firstCached := uint64(len(g.entryLocations) - len(g.entryCache))
	end := from + uint64(len(locations))
	if end > firstCached {
		cached = g.entryCache[max(from, firstCached)-firstCached : end-firstCached]
		cached = append([]*raftpb.Entry(nil), cached...)
	}
	onDisk = append([]entryLocation(nil), locations[:len(locations)-len(cached)]...)
	pinSegments(onDisk)
	return onDisk, cached, nil
}

// countEntriesWithinSize returns how many entries fit into maxBytes. It may overestimate, because the exact size of an
// entry is known only after reading it.
func (g *Group) countEntriesWithinSize(lo, hi, maxBytes uint64) (n uint64) {
	for size := uint64(0); lo+n < hi; n++ {
		p := &g.entryLocations[lo+n-g.lastCompacted.Index-1]
		size += minEntryProtoSize(p.term, lo+n, int(p.sizeBytes)-entryHeaderBytes)
		if size > maxBytes && n > 0 {
			break
		}
	}
	return n
}

func limitEntriesToSize(entries []*raftpb.Entry, maxBytes uint64) []*raftpb.Entry {
	size := uint64(0)
	for i, e := range entries {
		size += entryProtoSize(e)
		if size > maxBytes && i > 0 {
			return entries[:i:i]
		}
	}
	return entries
}

// pinSegments prevents the segments of the given entries from being recycled. The caller must hold the group's lock,
// which guarantees that none has been reclaimed yet.
func pinSegments(locations []entryLocation) {
	forEachSegment(locations, func(s *segment) { s.activeReaderCount.Add(1) })
}

func unpinSegments(locations []entryLocation) {
	forEachSegment(locations, func(s *segment) { s.activeReaderCount.Add(-1) })
}

func forEachSegment(locations []entryLocation, fn func(*segment)) {
	for i := range locations {
		if i == 0 || locations[i].seg != locations[i-1].seg {
			fn(locations[i].seg)
		}
	}
}

// readAdjacentEntries reads the entry at locations[0], and the following entries that are close to it in the
// same file, with one disk read. It appends them to dst. index is the Raft index of the first entry.
func readAdjacentEntries(dst []*raftpb.Entry, index uint64, locations []entryLocation) ([]*raftpb.Entry, error) {
	first := locations[0]
	start := first.segmentOffset
	end := first.endOffset()
	n := 1
	for n < len(locations) {
		p := locations[n]
		if p.seg != first.seg || p.segmentOffset < end || p.segmentOffset-end > maxReadGapBytes ||
			p.endOffset()-start > maxCoalescedReadBytes {
			break
		}
		end = p.endOffset()
		n++
	}
	b := make([]byte, end-start)
	if _, err := first.seg.file.ReadAt(b, start); err != nil {
		return dst, fmt.Errorf("%s: offset %d: %w", first.seg.path, start, err)
	}
	for i, p := range locations[:n] {
		e, err := verifyAndDecodeEntry(b[p.segmentOffset-start:p.endOffset()-start], p, index+uint64(i))
		if err != nil {
			return dst, err
		}
		dst = append(dst, e)
	}
	return dst, nil
}

func (p entryExtent) endOffset() int64 { return p.segmentOffset + int64(p.sizeBytes) }

func verifyAndDecodeEntry(b []byte, p entryLocation, index uint64) (*raftpb.Entry, error) {
	d := payloadDecoder{unread: b[:len(b):len(b)]}
	if e := d.readEntry(index); crc32.Checksum(b, crc32cTable) == p.crc && !d.isMalformed && len(d.unread) == 0 {
		return e, nil
	}
	return nil, fmt.Errorf("%s: offset %d: %w: entry %d has a wrong checksum or is malformed", p.seg.path,
		p.segmentOffset, ErrCorrupt, index)
}
