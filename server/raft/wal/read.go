package wal

import (
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	// readWindowBytes limits one disk read, unless a single entry is larger. A read spans gaps of up to
	// readGapBytes between entries.
	readWindowBytes = 1 << 20
	readGapBytes    = 4 << 10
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
	defer unpin(onDisk)
	entries := make([]*raftpb.Entry, 0, len(onDisk)+len(cached))
	for len(onDisk[len(entries):]) > 0 {
		entries, err = readCoalesced(entries, lo+uint64(len(entries)), onDisk[len(entries):])
		if err != nil {
			return nil, fmt.Errorf("read entry %d of group %d: %w", lo+uint64(len(entries)), g.id, err)
		}
	}
	return limitSize(append(entries, cached...), maxBytes), nil
}

// locateEntries selects the entries that fit into maxBytes, and possibly a few more. onDisk locates the first
// of them, which must be read from disk and whose segments are pinned. cached holds the rest.
func (g *Group) locateEntries(lo, hi, maxBytes uint64) (onDisk []entryLocation, cached []*raftpb.Entry, err error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case lo <= g.compacted.Index:
		return nil, nil, raft.ErrCompacted
	case hi > g.lastIndex()+1 || lo > hi:
		return nil, nil, raft.ErrUnavailable
	}
	from := lo - g.compacted.Index - 1
	locations := g.locations[from : from+g.countFitting(lo, hi, maxBytes)]
	firstCached := uint64(len(g.locations) - len(g.cache))
	end := from + uint64(len(locations))
	if end > firstCached {
		cached = g.cache[max(from, firstCached)-firstCached : end-firstCached]
		cached = append([]*raftpb.Entry(nil), cached...)
	}
	onDisk = append([]entryLocation(nil), locations[:len(locations)-len(cached)]...)
	pin(onDisk)
	return onDisk, cached, nil
}

// countFitting returns how many entries fit into maxBytes. It may overestimate, because the exact size of an
// entry is known only after reading it.
func (g *Group) countFitting(lo, hi, maxBytes uint64) (n uint64) {
	for size := uint64(0); lo+n < hi; n++ {
		p := &g.locations[lo+n-g.compacted.Index-1]
		size += minEntrySize(p.term, lo+n, int(p.length)-entryHeaderBytes)
		if size > maxBytes && n > 0 {
			break
		}
	}
	return n
}

func limitSize(entries []*raftpb.Entry, maxBytes uint64) []*raftpb.Entry {
	size := uint64(0)
	for i, e := range entries {
		size += entrySize(e)
		if size > maxBytes && i > 0 {
			return entries[:i:i]
		}
	}
	return entries
}

// pin prevents the segments of the given entries from being recycled. The caller must hold the group's lock,
// which guarantees that none has been reclaimed yet.
func pin(locations []entryLocation) { eachSegment(locations, func(s *segment) { s.pins.Add(1) }) }

func unpin(locations []entryLocation) { eachSegment(locations, func(s *segment) { s.pins.Add(-1) }) }

func eachSegment(locations []entryLocation, fn func(*segment)) {
	for i := range locations {
		if i == 0 || locations[i].seg != locations[i-1].seg {
			fn(locations[i].seg)
		}
	}
}

// readCoalesced reads the first of the given entries, and those that closely follow it, with one disk read.
func readCoalesced(dst []*raftpb.Entry, index uint64, locations []entryLocation) ([]*raftpb.Entry, error) {
	first := locations[0]
	start, end, n := first.offset, first.end(), 1
	for n < len(locations) {
		p := locations[n]
		if p.seg != first.seg || p.offset < end || p.offset-end > readGapBytes || p.end()-start > readWindowBytes {
			break
		}
		end = p.end()
		n++
	}
	b := make([]byte, end-start)
	if _, err := first.seg.file.ReadAt(b, start); err != nil {
		return dst, fmt.Errorf("%s: offset %d: %w", first.seg.path, start, err)
	}
	for i, p := range locations[:n] {
		e, err := verifyEntry(b[p.offset-start:p.end()-start], p, index+uint64(i))
		if err != nil {
			return dst, err
		}
		dst = append(dst, e)
	}
	return dst, nil
}

func (p extent) end() int64 { return p.offset + int64(p.length) }

func verifyEntry(b []byte, p entryLocation, index uint64) (*raftpb.Entry, error) {
	d := decoder{rest: b[:len(b):len(b)]}
	if e := d.entry(index); crc32.Checksum(b, castagnoli) == p.crc && !d.malformed && len(d.rest) == 0 {
		return e, nil
	}
	return nil, fmt.Errorf("%s: offset %d: %w: entry %d has a wrong checksum or is malformed", p.seg.path, p.offset, ErrCorrupt, index)
}
