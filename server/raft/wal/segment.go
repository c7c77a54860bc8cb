package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"metastore.io/metastore/server/sys/disk"
)

const (
	segmentSuffix = ".log"
	seqDigits     = 20
	sparePrefix   = "spare-"

	// maxSpares is the number of reclaimed files that are kept for reuse.
	maxSpares = 2
	// PinsSegments is true for a group that needs at least minPinnedSegments old segments, although its
	// entries fill less than 1/sparseGroupFillDivisor of its fair share of the space in them.
	minPinnedSegments, pinnedFillDivisor = 2, 4
	// growStepBytes is how far ahead of the records a new file is zero-filled. With larger steps, fewer syncs
	// have to allocate blocks. With smaller steps, those syncs and the first startup write less.
	growStepBytes = 1 << 20
	zeroBytes     = 256 << 10
)

var zeros [zeroBytes]byte

// segment is a live file of the WAL.
type segment struct {
	seq          uint64
	path         string // the file's path
	file         disk.File
	checksumSeed uint32 // epochCRC of the segment's epoch
	// endOffset is the offset of the next record; the bytes from there to sizeBytes are meaningless. Both
	// fields are owned by the goroutine that runs Append.
	end, sizeBytes int64
	// pins counts the active readers. The file is not recycled while there are any.
	pins atomic.Int64
}

func segmentName(seq uint64) string { return fmt.Sprintf("%0*d%s", seqDigits, seq, segmentSuffix) }

func spareName(seq uint64) string { return sparePrefix + segmentName(seq) }

// parseSegmentName returns the sequence number in a segment's file name. ok is false for any other name.
func parseSegmentName(name string) (seq uint64, ok bool) {
	digits, isLog := strings.CutSuffix(name, segmentSuffix)
	if !isLog || len(digits) != seqDigits {
		return 0, false
	}
	seq, err := strconv.ParseUint(digits, 10, 64)
	return seq, err == nil && seq > 0
}

// newSegment creates segment seq from a spare file or a new one. Its header and name are durable on return,
// before any record is written.
func (l *Log) newSegment(seq, firstAppend uint64) (*segment, error) {
	s := &segment{seq: seq, path: l.path(segmentName(seq)), end: segmentHeaderBytes}
	if err := l.buildSegment(s, firstAppend); err != nil {
		err = fmt.Errorf("create log segment %s of %d bytes: %w", s.path, l.opts.SegmentSizeBytes, err)
		if s.file != nil {
			err = errors.Join(err, s.file.Close())
		}
		return nil, err
	}
	l.sizeBytes.Add(s.sizeBytes)
	return s, nil
}

func (l *Log) buildSegment(s *segment, firstAppend uint64) error {
	spare, err := l.openSpare(s)
	if err != nil {
		return err
	}
	if err := l.grow(s, segmentHeaderBytes); err != nil {
		return err
	}
	h := segmentHeader{seq: s.seq, epoch: segmentEpoch(l.salt, s.seq), firstAppend: firstAppend}
	s.checksumSeed = epochCRC(h.epoch)
	if _, err := s.file.WriteAt(h.encode(), 0); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	if err := l.opts.FS.Rename(spare, s.path); err != nil {
		return err
	}
	return l.opts.FS.SyncDir(l.opts.Dir)
}

// openSpare opens a spare file for s, or creates a new file with a spare's name.
func (l *Log) openSpare(s *segment) (name string, err error) {
	if len(l.spares) == 0 {
		name = l.path(spareName(s.seq))
		s.file, err = l.opts.FS.Create(name)
		return name, err
	}
	name = l.spares[0]
	l.spares = l.spares[1:]
	if s.file, err = l.opts.FS.Open(name); err != nil {
		return name, err
	}
	s.sizeBytes, err = s.file.SizeBytes()
	return name, err
}

// grow zero-fills the file up to end, plus growStepBytes as far as the segment size allows. The next sync
// makes the zeros durable.
func (l *Log) grow(s *segment, end int64) error {
	if end <= s.sizeBytes {
		return nil
	}
	target := max(end, min(end+growStepBytes, l.opts.SegmentSizeBytes))
	for s.sizeBytes < target {
		n := min(target-s.sizeBytes, zeroBytes)
		if _, err := s.file.WriteAt(zeros[:n], s.sizeBytes); err != nil {
			return fmt.Errorf("grow log segment %s to %d bytes: %w", s.path, target, err)
		}
		s.sizeBytes += n
	}
	return nil
}

// reclaim frees the oldest segments, as long as no group needs them and no reader has pinned them. It makes
// each removal durable before the next one, so that a crash never leaves a gap between segments.
func (l *Log) reclaim() error {
	firstSegment := l.oldestNeeded()
	l.mayReclaim = false
	for l.segments[0].seq < firstSegment {
		s := l.segments[0]
		if s.pins.Load() != 0 {
			l.mayReclaim = true // retry at the next Append
			return nil
		}
		l.segments = l.segments[1:]
		l.sizeBytes.Add(-s.sizeBytes)
		if err := l.recycle(s); err != nil {
			return fmt.Errorf("recycle log segment %s: %w", s.path, err)
		}
	}
	return nil
}

// oldestNeeded returns the first segment that any group needs, and updates each group's PinsSegments.
func (l *Log) oldestNeeded() uint64 {
	groups, last := l.sortedGroups(), l.tail().seq
	oldest := last
	for _, g := range groups {
		pinned := uint64(0)
		if g.firstSegment != 0 {
			oldest, pinned = min(oldest, g.firstSegment), last-g.firstSegment
		}
		sparse := g.BytesSince(0) < int64(pinned)*l.opts.SegmentSizeBytes/int64(pinnedFillDivisor*len(groups))
		g.pinsSegments.Store(pinned >= minPinnedSegments && sparse)
	}
	return oldest
}

// PinsSegments reports whether a few entries of this group keep several old segments from being reclaimed.
// They should be compacted if no follower needs them.
func (g *Group) PinsSegments() bool { return g.pinsSegments.Load() }

// recycle turns a segment into a spare, or removes it.
func (l *Log) recycle(s *segment) error {
	if err := s.file.Close(); err != nil {
		return err
	}
	if len(l.spares) >= maxSpares || s.sizeBytes > l.opts.SegmentSizeBytes {
		if err := l.opts.FS.Remove(s.path); err != nil {
			return err
		}
		return l.opts.FS.SyncDir(l.opts.Dir)
	}
	spare := l.path(spareName(s.seq))
	if err := l.opts.FS.Rename(s.path, spare); err != nil {
		return err
	}
	l.spares = append(l.spares, spare)
	return l.opts.FS.SyncDir(l.opts.Dir)
}

func (l *Log) path(base string) string { return filepath.Join(l.opts.Dir, base) }
