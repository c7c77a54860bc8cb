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
	segmentSuffix     = ".log"
	segmentNameDigits = 20
	spareFilePrefix   = "spare-"

	// A group pins segments if it still needs old ones of more than the configured segment size, but has few entries in
	// them: less than its equal share of their size, divided by pinnedSegmentUsageDivisor.
	pinnedSegmentUsageDivisor = 4
	// preallocateStepBytes is how many bytes of a new segment file are preallocated with zeros at a time. A
	// larger value means that fewer fsyncs have to allocate disk blocks, but makes each of those fsyncs, and
	// the first startup, slower.
	preallocateStepBytes = 1 << 20
	zeroBufferBytes      = 256 << 10
)

var zeroBuffer [zeroBufferBytes]byte

// segment is a WAL file that is in use.
type segment struct {
	seq          uint64
	path         string
	file         disk.File
	checksumSeed uint32 // initial CRC value for the checksums of this segment's records
	// endOffset is the file offset at which the next record will be written, and sizeBytes is the size of the
	// file. The bytes between them are unused. Both fields are owned by the goroutine that runs Append.
	endOffset, sizeBytes int64
	// uncachedAtSizeBytes is sizeBytes as of the last call to uncacheUnusedSpace, with the same owner.
	uncachedAtSizeBytes int64
	// activeReaderCount counts the reads in progress. The file is not recycled while there are any.
	activeReaderCount atomic.Int64
}

func segmentFileName(seq uint64) string {
	return fmt.Sprintf("%0*d%s", segmentNameDigits, seq, segmentSuffix)
}

func spareFileName(seq uint64) string { return spareFilePrefix + segmentFileName(seq) }

// parseSegmentName returns the sequence number in a segment's file name. ok is false for any other name.
func parseSegmentName(name string) (seq uint64, ok bool) {
	digits, isLog := strings.CutSuffix(name, segmentSuffix)
	if !isLog || len(digits) != segmentNameDigits {
		return 0, false
	}
	seq, err := strconv.ParseUint(digits, 10, 64)
	return seq, err == nil && seq > 0
}

// newSegment creates the segment with sequence number seq, reusing a reclaimed file if there is one. The
// segment's header and file name are durable on return, before any record is written.
func (l *Log) newSegment(seq, firstAppend uint64) (*segment, error) {
	s := &segment{seq: seq, path: l.filePath(segmentFileName(seq)), endOffset: segmentHeaderBytes}
	if err := l.initSegmentFile(s, firstAppend); err != nil {
		err = fmt.Errorf("create log segment %s of %d bytes: %w", s.path, l.opts.SegmentSizeBytes, err)
		if s.file != nil {
			err = errors.Join(err, s.file.Close())
		}
		return nil, err
	}
	l.sizeBytes.Add(s.sizeBytes)
	return s, nil
}

func (l *Log) initSegmentFile(s *segment, firstAppend uint64) error {
	spare, err := l.openSpareFile(s)
	if err != nil {
		return err
	}
	s.file.DropCache(0) // before the header dirties a large folio; see uncacheUnusedSpace
	if err := l.growSegment(s, segmentHeaderBytes); err != nil {
		return err
	}
	h := segmentHeader{seq: s.seq, checksumEpoch: segmentEpoch(l.checksumSalt, s.seq), firstAppendNumber: firstAppend}
	s.checksumSeed = epochCRC(h.checksumEpoch)
	if _, err := s.file.WriteAt(l.padToPage(s, h.encode(), 0), 0); err != nil {
		return err
	}
	if err := l.syncFile(s); err != nil {
		return err
	}
	if err := l.opts.FS.Rename(spare, s.path); err != nil {
		return err
	}
	return l.syncDir()
}

// openSpareFile sets s.file to a reclaimed segment file if there is one, and otherwise to a new file with a
// temporary "spare-" name. It returns the file's path.
func (l *Log) openSpareFile(s *segment) (name string, err error) {
	name, hasSpare := l.spares.take()
	if !hasSpare {
		name = l.filePath(spareFileName(s.seq))
		s.file, err = l.opts.FS.Create(name)
		return name, err
	}
	if s.file, err = l.opts.FS.Open(name); err != nil {
		return name, err
	}
	s.sizeBytes, err = s.file.SizeBytes()
	return name, err
}

// growSegment extends the segment file with zeros to at least end bytes. It preallocates up to
// preallocateStepBytes more, but not beyond the segment size. The next sync makes the zeros
// durable.
func (l *Log) growSegment(s *segment, end int64) error {
	if end <= s.sizeBytes {
		return nil
	}
	target := max(end, min(l.roundUpToPage(end+preallocateStepBytes), l.segmentBytes.Load()))
	for s.sizeBytes < target {
		n := min(target-s.sizeBytes, zeroBufferBytes)
		if _, err := s.file.WriteAt(zeroBuffer[:n], s.sizeBytes); err != nil {
			return fmt.Errorf("grow log segment %s to %d bytes: %w", s.path, target, err)
		}
		s.sizeBytes += n
	}
	return nil
}

// reclaimSegments frees the oldest segments, as long as no group needs them and no reader has pinned them. It makes
// each removal durable before the next one, so that a crash never leaves a gap between segments.
func (l *Log) reclaimSegments() error {
	firstSegment := l.oldestNeededSegmentSeq()
	l.mayReclaimSegments = false
	for l.segments[0].seq < firstSegment {
		s := l.segments[0]
		if s.activeReaderCount.Load() != 0 {
			l.mayReclaimSegments = true // the segment is still being read; retry at the next Append
			return nil
		}
		l.segments = l.segments[1:]
		l.sizeBytes.Add(-s.sizeBytes)
		if err := l.recycleSegment(s); err != nil {
			return fmt.Errorf("recycle log segment %s: %w", s.path, err)
		}
	}
	return nil
}

// oldestNeededSegmentSeq returns the sequence number of the oldest segment that holds uncompacted entries of
// any group. It also updates the result of PinsSegments for each group.
func (l *Log) oldestNeededSegmentSeq() uint64 {
	groups := l.sortedGroups()
	last := l.tailSegment().seq
	oldest := last
	for _, g := range groups {
		var pinnedBytes int64
		if g.firstNeededSegmentSeq != 0 {
			oldest = min(oldest, g.firstNeededSegmentSeq)
			for _, s := range l.segments {
				if s.seq >= g.firstNeededSegmentSeq && s.seq < last {
					pinnedBytes += min(s.sizeBytes, l.opts.SegmentSizeBytes)
				}
			}
		}
		sparse := g.EntryBytesAfter(0) < pinnedBytes/int64(pinnedSegmentUsageDivisor*len(groups))
		g.pinsSegments.Store(pinnedBytes > l.opts.SegmentSizeBytes && sparse)
	}
	return oldest
}

// PinsSegments reports whether a few entries of this group keep several old segments from being reclaimed.
// The caller should then compact those entries, unless a follower needs them.
func (g *Group) PinsSegments() bool { return g.pinsSegments.Load() }

func (l *Log) filePath(base string) string { return filepath.Join(l.opts.Dir, base) }
