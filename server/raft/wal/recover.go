package wal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
)

// Open recovers the WAL in o.Dir, or creates a new one. The package documentation describes what it repairs,
// and when it returns ErrCorrupt.
func Open(o Options) (*Log, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	l := &Log{opts: o, groupsByID: map[GroupID]*Group{}, nextAppendNumber: 1}
	l.segmentBytes.Store(o.SegmentSizeBytes)
	if err := l.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("open raft log: %w", err), l.closeFiles())
	}
	return l, nil
}

func (o *Options) setDefaults() error {
	if o.SegmentSizeBytes == 0 {
		o.SegmentSizeBytes = defaultSegmentSizeBytes
	}
	if o.SegmentSizeBytes < minSegmentSizeBytes {
		return fmt.Errorf("raft log: segment size %d is below the minimum of %d bytes", o.SegmentSizeBytes, minSegmentSizeBytes)
	}
	if o.PageBytes == 0 {
		o.PageBytes = defaultPageBytes
	}
	if o.EntryCacheBytes == 0 {
		o.EntryCacheBytes = defaultEntryCacheBytes
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.SaltSource == nil {
		o.SaltSource = rand.Reader
	}
	if o.Observer == nil {
		o.Observer = nopObserver{}
	}
	return nil
}

func (l *Log) open() error {
	if err := l.opts.FS.MkdirAll(l.opts.Dir); err != nil {
		return err
	}
	seqs, err := l.listSegments()
	if err != nil {
		return err
	}
	if len(seqs) == 0 {
		err = l.createEmpty()
	} else {
		err = l.recoverSegments(seqs)
	}
	if err != nil {
		return err
	}
	l.mayReclaimSegments = true
	return l.flushAndMarkSynced()
}

// listSegments returns the sequence numbers of the segment files. It also removes the old segment files that
// were kept for reuse, because startup needs free space and the volume may otherwise be full.
func (l *Log) listSegments() (seqs []uint64, err error) {
	names, err := l.opts.FS.List(l.opts.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if seq, ok := parseSegmentName(name); ok {
			seqs = append(seqs, seq)
		} else if strings.HasPrefix(name, spareFilePrefix) {
			if err := l.opts.FS.Remove(l.filePath(name)); err != nil {
				return nil, err
			}
		}
	}
	return seqs, nil
}

// createEmpty initializes a new WAL.
func (l *Log) createEmpty() error {
	var salt [4]byte
	if _, err := io.ReadFull(l.opts.SaltSource, salt[:]); err != nil {
		return fmt.Errorf("generate a random checksum salt for the WAL: %w", err)
	}
	l.checksumSalt = binary.LittleEndian.Uint32(salt[:])
	if err := l.opts.FS.SyncDir(filepath.Dir(filepath.Clean(l.opts.Dir))); err != nil {
		return err
	}
	s, err := l.newSegment(1, l.nextAppendNumber)
	if err != nil {
		return err
	}
	l.segments = append(l.segments, s)
	return nil
}

// recoverSegments replays the segments in order, and removes an incomplete (torn) write at the end of the
// last one. It first syncs the directory, because the previous process may have been killed between renaming
// a new segment and syncing the directory.
func (l *Log) recoverSegments(seqs []uint64) error {
	if err := l.opts.FS.SyncDir(l.opts.Dir); err != nil {
		return err
	}
	var r *segmentReplayer
	for i, seq := range seqs {
		if seq != seqs[0]+uint64(i) {
			return corruptionError(l.filePath(segmentFileName(seqs[0]+uint64(i))), 0, "the segment is missing, but a later segment exists")
		}
		next, err := l.openSegment(seq, i == 0, r)
		if err != nil {
			return err
		}
		// The previous process may have crashed before its seal was durable, or be a release that writes none.
		if r != nil {
			if err := l.sealSegment(r.seg, l.nextAppendNumber); err != nil {
				return err
			}
		}
		r = next
		if err := r.replay(); err != nil {
			return err
		}
	}
	if err := r.repairTornTail(); err != nil {
		return err
	}
	if err := r.rewriteAndSyncLastAppend(); err != nil {
		return err
	}
	if err := l.checkNoEntriesMissing(); err != nil {
		return err
	}
	l.opts.Logger.Info("raft log recovered", "segments", len(l.segments), "size_bytes", l.SizeBytes(), "appends", l.nextAppendNumber-1)
	return nil
}

// openSegment opens a segment file for replay. It verifies the header, and checks that the segment's first
// append number follows the last one in the previous segment. prev is the replayer of the previous segment,
// or nil.
func (l *Log) openSegment(seq uint64, first bool, prev *segmentReplayer) (*segmentReplayer, error) {
	s := &segment{seq: seq, path: l.filePath(segmentFileName(seq)), endOffset: segmentHeaderBytes}
	var err error
	if s.file, err = l.opts.FS.Open(s.path); err != nil {
		return nil, err
	}
	l.segments = append(l.segments, s)
	if s.sizeBytes, err = s.file.SizeBytes(); err != nil {
		return nil, err
	}
	l.sizeBytes.Add(s.sizeBytes)
	r := &segmentReplayer{log: l, seg: s, reader: readAheadBuffer{file: s.file, fileSizeBytes: s.sizeBytes}}
	b, err := r.reader.readBytesAt(0, int(min(segmentHeaderBytes, s.sizeBytes)))
	if err != nil {
		return nil, err
	}
	h, err := decodeSegmentHeader(b)
	if err != nil {
		return nil, fmt.Errorf("%s: offset 0: %w", s.path, err)
	}
	if first {
		l.checksumSalt = uint32(h.checksumEpoch >> 32)
		l.nextAppendNumber = h.firstAppendNumber
	}
	if prev != nil && prev.endsWithSyncMark && h.firstAppendNumber == l.nextAppendNumber-1 {
		// The previous segment ends with a sync mark (an empty record) that was never synced. The first
		// append of this segment reused the mark's append number, so step the counter back.
		l.nextAppendNumber--
	}
	if h.seq != seq || h.checksumEpoch != segmentEpoch(l.checksumSalt, seq) {
		return nil, corruptionError(s.path, 0, "the segment belongs to another log or has a different sequence number (%d)", h.seq)
	}
	if h.firstAppendNumber != l.nextAppendNumber {
		return nil, corruptionError(prev.seg.path, prev.firstInvalidOffset,
			"append %d is corrupt or missing: the next segment begins with append %d", l.nextAppendNumber, h.firstAppendNumber)
	}
	s.checksumSeed = epochCRC(h.checksumEpoch)
	return r, nil
}

// checkNoEntriesMissing finishes a recovery by checking that no uncompacted entry is missing.
func (l *Log) checkNoEntriesMissing() error {
	for _, g := range l.sortedGroups() {
		g.latestHardState = g.durableState.hardState
		g.firstNeededSegmentSeq = 0
		if len(g.entryLocations) == 0 {
			continue
		}
		first := g.entryLocations[0].seg
		if first == nil {
			return corruptionError(l.segments[0].path, segmentHeaderBytes,
				"entry %d of group %d is in an earlier segment, which is missing", g.lastCompacted.Index+1, g.id)
		}
		g.firstNeededSegmentSeq = first.seq
	}
	return nil
}

func corruptionError(name string, offset int64, format string, args ...any) error {
	return fmt.Errorf("%s: offset %d: %w: %s", name, offset, ErrCorrupt, fmt.Sprintf(format, args...))
}
