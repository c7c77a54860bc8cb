package wal

import (
	"math/bits"
	"sync/atomic"
)

const (
	// A segment has about 1/dataBytesPerSegmentByte of the data's size. Starting and reclaiming one takes four fsyncs,
	// which would slow down a burst if it were smaller than minAdaptedSegmentBytes.
	dataBytesPerSegmentByte = 4
	minAdaptedSegmentBytes  = 8 << 20
	// maxSpareSegments limits the size of the files that are kept for reuse, in segments.
	maxSpareSegments = 2
)

// spaceLimits is written by Adapt, and read by the goroutine that runs Append.
type spaceLimits struct {
	segmentBytes, spareBytes atomic.Int64
}

// spareFile is a reclaimed segment that is kept for reuse.
type spareFile struct {
	path      string
	sizeBytes int64
}

// Adapt lowers the segment size for a member with little data. While the member is idle, it also lowers the space that
// is kept for reuse. It is safe for concurrent use, and takes effect with the following appends.
func (l *Log) Adapt(dataBytes int64, isIdle bool) {
	// Powers of two keep the files reusable while the data's size drifts.
	wanted := max(dataBytes/dataBytesPerSegmentByte, minAdaptedSegmentBytes)
	segmentBytes := min(1<<(bits.Len64(uint64(wanted))-1), l.opts.SegmentSizeBytes)
	l.limits.segmentBytes.Store(segmentBytes)
	if !isIdle {
		segmentBytes = l.opts.SegmentSizeBytes
	}
	l.limits.spareBytes.Store(maxSpareSegments * segmentBytes)
}

// recycleSegment keeps the file of an unneeded segment for reuse, or deletes it if it is oversized or enough
// files are kept already.
func (l *Log) recycleSegment(s *segment) error {
	if err := s.file.Close(); err != nil {
		return err
	}
	if l.spareBytes()+s.sizeBytes > maxSpareSegments*l.opts.SegmentSizeBytes || s.sizeBytes > l.opts.SegmentSizeBytes {
		if err := l.opts.FS.Remove(s.path); err != nil {
			return err
		}
		return l.opts.FS.SyncDir(l.opts.Dir)
	}
	spare := spareFile{l.filePath(spareFileName(s.seq)), s.sizeBytes}
	if err := l.opts.FS.Rename(s.path, spare.path); err != nil {
		return err
	}
	l.spares = append(l.spares, spare)
	return l.opts.FS.SyncDir(l.opts.Dir)
}

// removeExcessSpare deletes at most one file, because an append waits for that. The removal need not be durable.
func (l *Log) removeExcessSpare() error {
	if l.spareBytes() <= l.limits.spareBytes.Load() {
		return nil
	}
	return l.opts.FS.Remove(l.takeSpare().path)
}

func (l *Log) takeSpare() spareFile {
	oldest := l.spares[0]
	l.spares = l.spares[1:]
	return oldest
}

func (l *Log) spareBytes() (total int64) {
	for _, s := range l.spares {
		total += s.sizeBytes
	}
	return total
}
