package wal

import (
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// needsDiskWrite reports whether the writes must go to disk, which is unnecessary if they only advance commit
// indexes.
func (l *Log) needsDiskWrite(writes []Write) bool {
	for i := range writes {
		w := &writes[i]
		if len(w.Entries) > 0 || w.ResetTo != nil {
			return true
		}
		g := l.Group(w.GroupID)
		hard := hardStateFromProto(w.HardState)
		if hard == (hardState{}) {
			continue
		}
		termOrVoteChanged := hard.term != g.latestHardState.term || hard.vote != g.latestHardState.vote
		mustSyncCommit := w.SyncCommitIndex && hard.commit > g.durableState.hardState.commit
		if termOrVoteChanged || mustSyncCommit {
			return true
		}
	}
	return false
}

// writeAppend writes the given writes and all pending compactions to disk, with one write and one fsync.
func (l *Log) writeAppend(writes []Write) error {
	compactions := l.takePendingCompactions()
	if err := l.beginAppend(maxAppendBytes(writes, len(compactions))); err != nil {
		return err
	}
	if err := l.addCompactionRecords(compactions); err != nil {
		return err
	}
	for i := range writes {
		w := &writes[i]
		if err := l.addWriteRecords(l.Group(w.GroupID), w); err != nil {
			return fmt.Errorf("append to group %d: %w", w.GroupID, err)
		}
	}
	l.endsWithSyncMark = false
	if err := l.commitAppend(); err != nil {
		return err
	}
	return l.writeSyncMark()
}

// writeSyncMark writes an empty record, the sync mark, after the append that was just synced. If the process
// is killed, recovery knows from the mark that the append was complete, and so does not mistake corruption in
// it for a torn write. The mark is not synced, and the next append overwrites it.
func (l *Log) writeSyncMark() error {
	s := l.tailSegment()
	mark := appendRecord(make([]byte, 0, recordHeaderBytes), s.endOffset, s.checksumSeed, l.nextAppendNumber, true,
		&record{kind: recordSyncMark})
	if _, err := s.file.WriteAt(mark, s.endOffset); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", s.path, s.endOffset, err)
	}
	return nil
}

// flushAndMarkSynced writes the compactions and hard states that so far exist only in memory. It then writes
// a sync mark, an empty record that tells recovery that all earlier records were synced.
func (l *Log) flushAndMarkSynced() error {
	compactions := l.takePendingCompactions()
	if l.endsWithSyncMark && len(compactions) == 0 {
		return nil
	}
	groups := l.sortedGroups()
	if err := l.beginAppend(maxAppendBytes(nil, len(compactions)+len(groups))); err != nil {
		return err
	}
	if err := l.addCompactionRecords(compactions); err != nil {
		return err
	}
	for _, g := range groups {
		if g.latestHardState != g.durableState.hardState {
			if err := l.addRecord(g, record{kind: recordHardState}, true); err != nil {
				return err
			}
		}
	}
	l.recordsToWrite = append(l.recordsToWrite, record{kind: recordSyncMark})
	l.endsWithSyncMark = true
	return l.commitAppend()
}

// maxAppendBytes returns an upper bound for the size of an append. smallRecords is the number of additional
// compaction and hard state records in it.
func maxAppendBytes(writes []Write, smallRecords int) int64 {
	const perRecord = recordHeaderBytes + encodedHardStateBytes + entriesHeaderBytes + recordAlignBytes
	n := int64(smallRecords+1) * perRecord // the +1 is for the sync mark record that follows the append
	for i := range writes {
		w := &writes[i]
		n += 2 * perRecord // each write needs at most two records: a log reset, and either entries or a hard state
		for _, e := range w.Entries {
			n += entryHeaderBytes + int64(len(e.Data))
		}
	}
	return n
}

// beginAppend starts a new segment if an append of sizeBytes would not fit into the current one. The first
// append in a segment starts with a checkpoint record for each group, which holds the group's hard state and
// index range.
func (l *Log) beginAppend(sizeBytes int64) error {
	l.recordsToWrite = l.recordsToWrite[:0]
	// The last segment's file may be larger than the configured segment size. Use all of that file before
	// creating a new one, because the volume may have no space for another file.
	t := l.tailSegment()
	if t.endOffset > segmentHeaderBytes && t.endOffset+sizeBytes > max(l.segmentBytes.Load(), t.sizeBytes) {
		s, err := l.newSegment(t.seq+1, l.nextAppendNumber)
		if err != nil {
			return err
		}
		l.segments = append(l.segments, s)
		if err := l.sealSegment(t, l.nextAppendNumber); err != nil {
			return err
		}
	}
	if l.tailSegment().endOffset > segmentHeaderBytes {
		return nil
	}
	for _, g := range l.sortedGroups() {
		if g.durableState != (groupLogState{}) {
			l.recordsToWrite = append(l.recordsToWrite, g.durableState.newCheckpointRecord(g.id))
		}
	}
	return nil
}

func (l *Log) addCompactionRecords(groups []*Group) error {
	for _, g := range groups {
		at, firstSegment := g.takePendingCompaction()
		if at.Index <= g.durableState.lastCompacted.Index {
			continue // skip the compaction, because a log reset has already removed these entries
		}
		g.firstNeededSegmentSeq = firstSegment
		g.latestHardState = g.latestHardState.withMinCommitIndex(at.Index)
		l.mayReclaimSegments = true
		if err := l.addRecord(g, record{kind: recordCompact, logPosition: at}, false); err != nil {
			return fmt.Errorf("compact group %d: %w", g.id, err)
		}
	}
	return nil
}

// addWriteRecords adds the WAL records for one Write to the append that is being prepared.
func (l *Log) addWriteRecords(g *Group, w *Write) error {
	if hard := hardStateFromProto(w.HardState); hard != (hardState{}) {
		g.setLatestHardState(hard)
	}
	if w.ResetTo != nil {
		l.mayReclaimSegments = true
		g.latestHardState = g.latestHardState.withMinCommitIndex(w.ResetTo.Index)
		if err := l.addRecord(g, record{kind: recordReset, logPosition: *w.ResetTo}, len(w.Entries) == 0); err != nil {
			return err
		}
	}
	if err := validateEntries(w.Entries); err != nil {
		return err
	}
	for rest := w.Entries; len(rest) > 0; {
		n := countEntriesForRecord(rest)
		c := record{kind: recordEntries, entries: rest[:n:n]}
		rest = rest[n:]
		if err := l.addRecord(g, c, len(rest) == 0); err != nil {
			return err
		}
	}
	if len(w.Entries) == 0 && w.ResetTo == nil && g.latestHardState != g.durableState.hardState {
		return l.addRecord(g, record{kind: recordHardState}, true)
	}
	return nil
}

// addRecord adds a record to the next WAL write, and applies it to the group's durableState. If withHard is
// true, the record also carries the group's latest hard state, unless that is already recorded.
func (l *Log) addRecord(g *Group, c record, withHard bool) error {
	c.groupID = g.id
	needsHardState := g.latestHardState != g.durableState.hardState || c.kind == recordHardState
	if withHard && needsHardState {
		hard := g.latestHardState
		c.hardState = &hard
	}
	if err := g.durableState.applyRecord(&c); err != nil {
		return err
	}
	l.recordsToWrite = append(l.recordsToWrite, c)
	return nil
}

func validateEntries(entries []*raftpb.Entry) error {
	for i, e := range entries {
		want := entries[0].GetIndex() + uint64(i)
		switch {
		case e.GetIndex() != want || want == 0:
			return fmt.Errorf("found entry %d where entry %d was expected", e.GetIndex(), want)
		case len(e.Data) > maxEntryDataBytes:
			return fmt.Errorf("entry %d has %d bytes, which exceeds the limit of %d", want, len(e.Data), maxEntryDataBytes)
		case e.GetType() < 0 || e.GetType() > math.MaxUint8:
			return fmt.Errorf("entry %d has the unknown type %d", want, e.GetType())
		}
	}
	return nil
}

// countEntriesForRecord returns how many entries from the start of the slice fit into one WAL record. The
// first entry always fits.
func countEntriesForRecord(entries []*raftpb.Entry) int {
	size := 0
	for i, e := range entries {
		size += entryHeaderBytes + len(e.Data)
		if size > maxRecordBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// commitAppend writes l.recordsToWrite to the last segment, syncs the file, and then makes the records
// visible to readers.
func (l *Log) commitAppend() error {
	s := l.tailSegment()
	l.encodeBuf = l.encodeBuf[:0]
	for i := range l.recordsToWrite {
		last := i == len(l.recordsToWrite)-1
		l.encodeBuf = appendRecord(l.encodeBuf, s.endOffset, s.checksumSeed, l.nextAppendNumber, last, &l.recordsToWrite[i])
	}
	l.encodeBuf = slices.Grow(l.encodeBuf, int(l.opts.PageBytes)+recordHeaderBytes) // for the padding
	if err := l.writeAndSync(s, l.encodeBuf); err != nil {
		return err
	}
	s.endOffset += int64(len(l.encodeBuf))
	l.uncacheUnusedSpace(s)
	l.nextAppendNumber++
	if cap(l.encodeBuf) > maxReusedEncodeBufferBytes {
		l.encodeBuf = nil
	}
	for i := range l.recordsToWrite {
		c := &l.recordsToWrite[i]
		if c.kind == recordSyncMark || c.kind == recordCheckpoint {
			continue
		}
		if err := l.Group(c.groupID).publishRecord(c, s, l.opts.EntryCacheBytes); err != nil {
			return fmt.Errorf("append to group %d: %w", c.groupID, err)
		}
	}
	clear(l.recordsToWrite)
	if l.mayReclaimSegments && len(l.segments) > 1 {
		return l.reclaimSegments()
	}
	return nil
}

func (l *Log) writeAndSync(s *segment, b []byte) error {
	before := s.sizeBytes
	// The extra recordHeaderBytes leave space for the sync mark record that follows the append.
	if err := l.growSegment(s, s.endOffset+int64(len(b))+recordHeaderBytes); err != nil {
		return err
	}
	l.sizeBytes.Add(s.sizeBytes - before)
	begin := time.Now()
	if _, err := s.file.WriteAt(l.padToPage(s, b, s.endOffset), s.endOffset); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", s.path, s.endOffset, err)
	}
	written := time.Now()
	if err := l.syncFile(s); err != nil {
		return fmt.Errorf("sync %s: %w", s.path, err)
	}
	l.opts.Observer.ObserveAppend(len(b), written.Sub(begin), time.Since(written))
	return nil
}
