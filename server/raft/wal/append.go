package wal

import (
	"fmt"
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// needsDisk reports whether the writes must go to disk, which is unnecessary if they only advance commit
// indexes.
func (l *Log) needsDisk(writes []Write) bool {
	for i := range writes {
		w := &writes[i]
		if len(w.Entries) > 0 || w.Reset != nil {
			return true
		}
		g, hard := l.Group(w.Group), hardStateOf(w.HardState)
		if hard == (hardState{}) {
			continue
		}
		if hard.term != g.latestHard.term || hard.vote != g.latestHard.vote || (w.Durable && hard.commit > g.recorded.hard.commit) {
			return true
		}
	}
	return false
}

// write writes one append that contains the writes and all pending compactions.
func (l *Log) write(writes []Write) error {
	compactions := l.takeCompactions()
	if err := l.beginAppend(maxAppendBytes(writes, len(compactions))); err != nil {
		return err
	}
	if err := l.planCompactions(compactions); err != nil {
		return err
	}
	for i := range writes {
		w := &writes[i]
		if err := l.planWrite(l.Group(w.Group), w); err != nil {
			return fmt.Errorf("append to group %d: %w", w.Group, err)
		}
	}
	l.sealed = false
	if err := l.commit(); err != nil {
		return err
	}
	return l.writeMark()
}

// writeSyncMark writes an empty record, the sync mark, after the append that was just synced. If the process
// is killed, recovery knows from the mark that the append was complete, and so does not mistake corruption in
// it for a torn write. The mark is not synced, and the next append overwrites it.
func (l *Log) writeMark() error {
	s := l.tail()
	mark := appendRecord(make([]byte, 0, recordHeaderBytes), s.end, s.checksumSeed, l.nextAppend, true, &record{kind: recordMark})
	if _, err := s.file.WriteAt(mark, s.end); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", s.path, s.end, err)
	}
	return nil
}

// flushAndMarkSynced writes the compactions and hard states that are only in memory, followed by a sync mark,
// which tells recovery that all earlier records were synced.
func (l *Log) seal() error {
	compactions := l.takeCompactions()
	if l.sealed && len(compactions) == 0 {
		return nil
	}
	groups := l.sortedGroups()
	if err := l.beginAppend(maxAppendBytes(nil, len(compactions)+len(groups))); err != nil {
		return err
	}
	if err := l.planCompactions(compactions); err != nil {
		return err
	}
	for _, g := range groups {
		if g.latestHard != g.recorded.hard {
			if err := l.addRecord(g, record{kind: recordHardState}, true); err != nil {
				return err
			}
		}
	}
	l.records = append(l.records, record{kind: recordMark})
	l.sealed = true
	return l.commit()
}

// maxAppendBytes returns an upper bound for the size of an append. smallRecords is the number of additional
// compaction and hard state records in it.
func maxAppendBytes(writes []Write, smallRecords int) int64 {
	const perRecord = recordHeaderBytes + hardStateBytes + entriesHeaderBytes + recordAlignBytes
	n := int64(smallRecords+1) * perRecord // plus the sync mark that follows the append
	for i := range writes {
		w := &writes[i]
		n += 2 * perRecord // a reset, plus entries or a hard state
		for _, e := range w.Entries {
			n += entryHeaderBytes + int64(len(e.Data))
		}
	}
	return n
}

// beginAppend selects the segment for an append of up to sizeBytes. The first append in a segment starts with
// a checkpoint of each group.
func (l *Log) beginAppend(sizeBytes int64) error {
	l.records = l.records[:0]
	// Fill up a segment that is larger than the configured segment size, because the volume may have no space
	// for a new one.
	if t := l.tail(); t.end > segmentHeaderBytes && t.end+sizeBytes > max(l.opts.SegmentSizeBytes, t.sizeBytes) {
		s, err := l.newSegment(t.seq+1, l.nextAppend)
		if err != nil {
			return err
		}
		l.segments = append(l.segments, s)
	}
	if l.tail().end > segmentHeaderBytes {
		return nil
	}
	for _, g := range l.sortedGroups() {
		if g.recorded != (groupState{}) {
			l.records = append(l.records, g.recorded.checkpoint(g.id))
		}
	}
	return nil
}

func (l *Log) planCompactions(groups []*Group) error {
	for _, g := range groups {
		at, firstSegment := g.takeCompaction()
		if at.Index <= g.recorded.compacted.Index {
			continue // a reset has already removed these entries
		}
		g.firstSegment = firstSegment
		g.latestHard = g.latestHard.withMinCommit(at.Index)
		l.mayReclaim = true
		if err := l.addRecord(g, record{kind: recordCompact, pos: at}, false); err != nil {
			return fmt.Errorf("compact group %d: %w", g.id, err)
		}
	}
	return nil
}

// planWrite adds the records of one Write to the append.
func (l *Log) planWrite(g *Group, w *Write) error {
	if hard := hardStateOf(w.HardState); hard != (hardState{}) {
		g.setLatestHard(hard)
	}
	if w.Reset != nil {
		l.mayReclaim = true
		g.latestHard = g.latestHard.withMinCommit(w.Reset.Index)
		if err := l.addRecord(g, record{kind: recordReset, pos: *w.Reset}, len(w.Entries) == 0); err != nil {
			return err
		}
	}
	if err := checkEntries(w.Entries); err != nil {
		return err
	}
	for rest := w.Entries; len(rest) > 0; {
		n := entriesPerRecord(rest)
		c := record{kind: recordEntries, entries: rest[:n:n]}
		rest = rest[n:]
		if err := l.addRecord(g, c, len(rest) == 0); err != nil {
			return err
		}
	}
	if len(w.Entries) == 0 && w.Reset == nil && g.latestHard != g.recorded.hard {
		return l.addRecord(g, record{kind: recordHardState}, true)
	}
	return nil
}

// addRecord adds a record to the append, and applies it to the group's durableState. With withHard, the
// record also carries the latest hard state, unless that is already recorded.
func (l *Log) addRecord(g *Group, c record, withHard bool) error {
	c.group = g.id
	if withHard && (g.latestHard != g.recorded.hard || c.kind == recordHardState) {
		hard := g.latestHard
		c.hard = &hard
	}
	if err := g.recorded.apply(&c); err != nil {
		return err
	}
	l.records = append(l.records, c)
	return nil
}

func checkEntries(entries []*raftpb.Entry) error {
	for i, e := range entries {
		want := entries[0].GetIndex() + uint64(i)
		switch {
		case e.GetIndex() != want || want == 0:
			return fmt.Errorf("found entry %d where entry %d was expected", e.GetIndex(), want)
		case len(e.Data) > maxDataBytes:
			return fmt.Errorf("entry %d has %d bytes, which exceeds the limit of %d", want, len(e.Data), maxDataBytes)
		case e.GetType() < 0 || e.GetType() > math.MaxUint8:
			return fmt.Errorf("entry %d has the unknown type %d", want, e.GetType())
		}
	}
	return nil
}

// entriesPerRecord returns how many of the leading entries go into one record.
func entriesPerRecord(entries []*raftpb.Entry) int {
	size := 0
	for i, e := range entries {
		size += entryHeaderBytes + len(e.Data)
		if size > maxRecordBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// commit writes and syncs the planned records as one append, and then makes them visible to readers.
func (l *Log) commit() error {
	s := l.tail()
	l.buf = l.buf[:0]
	for i := range l.records {
		last := i == len(l.records)-1
		l.buf = appendRecord(l.buf, s.end, s.checksumSeed, l.nextAppend, last, &l.records[i])
	}
	if err := l.writeSynced(s, l.buf); err != nil {
		return err
	}
	s.end += int64(len(l.buf))
	l.nextAppend++
	if cap(l.buf) > maxIdleBufferBytes {
		l.buf = nil
	}
	for i := range l.records {
		c := &l.records[i]
		if c.kind == recordMark || c.kind == recordCheckpoint {
			continue
		}
		if err := l.Group(c.group).publish(c, s, l.opts.CacheBytes); err != nil {
			return fmt.Errorf("append to group %d: %w", c.group, err)
		}
	}
	clear(l.records)
	if l.mayReclaim && len(l.segments) > 1 {
		return l.reclaim()
	}
	return nil
}

func (l *Log) writeSynced(s *segment, b []byte) error {
	before := s.sizeBytes
	if err := l.grow(s, s.end+int64(len(b))+recordHeaderBytes); err != nil { // plus the sync mark that follows
		return err
	}
	l.sizeBytes.Add(s.sizeBytes - before)
	begin := time.Now()
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", s.path, s.end, err)
	}
	written := time.Now()
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", s.path, err)
	}
	l.opts.Observer.Appended(len(b), written.Sub(begin), time.Since(written))
	return nil
}
