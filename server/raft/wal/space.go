package wal

import (
	"math/bits"
	"sync"
)

const (
	// A segment has about 1/dataBytesPerSegmentByte of the data's size. Starting and reclaiming one takes four fsyncs,
	// which would slow down a burst if it were smaller than minAdaptedSegmentBytes.
	dataBytesPerSegmentByte = 4
	minAdaptedSegmentBytes  = 8 << 20
	// maxSpareSegments limits the size of the files that are kept for reuse, in segments.
	maxSpareSegments = 2
)

// spareFile is a reclaimed segment that is kept for reuse.
type spareFile struct {
	path      string
	sizeBytes int64
}

// Adapt lowers the segment size for a member with little data. If the member is idle, it also deletes the spares that
// only a burst needs. Appends do not wait for that, and an error does not affect them.
func (l *Log) Adapt(dataBytes int64, isIdle bool) error {
	// Powers of two keep the files reusable while the data's size drifts.
	wanted := max(dataBytes/dataBytesPerSegmentByte, minAdaptedSegmentBytes)
	segmentBytes := min(1<<(bits.Len64(uint64(wanted))-1), l.opts.SegmentSizeBytes)
	l.segmentBytes.Store(segmentBytes)
	if !isIdle || l.spares.sizeBytes() <= maxSpareSegments*segmentBytes {
		return nil
	}
	// One file per call, because freeing many blocks at once can delay fsyncs.
	if path, ok := l.spares.take(); ok {
		return l.opts.FS.Remove(path)
	}
	return nil
}

// recycleSegment keeps the file of an unneeded segment for reuse, or deletes it if it is oversized or enough
// files are kept already.
func (l *Log) recycleSegment(s *segment) error {
	if err := s.file.Close(); err != nil {
		return err
	}
	if l.spares.sizeBytes()+s.sizeBytes > maxSpareSegments*l.opts.SegmentSizeBytes || s.sizeBytes > l.opts.SegmentSizeBytes {
		if err := l.opts.FS.Remove(s.path); err != nil {
			return err
		}
		return l.syncDir()
	}
	spare := spareFile{l.filePath(spareFileName(s.seq)), s.sizeBytes}
	if err := l.opts.FS.Rename(s.path, spare.path); err != nil {
		return err
	}
	l.spares.add(spare)
	return l.syncDir()
}

// sparePool is safe for concurrent use.
type sparePool struct {
	mu    sync.Mutex
	files []spareFile
}

func (p *sparePool) add(f spareFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files = append(p.files, f)
}

// take passes the oldest file to the caller.
func (p *sparePool) take() (path string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.files) == 0 {
		return "", false
	}
	path = p.files[0].path
	p.files = p.files[1:]
	return path, true
}

func (p *sparePool) sizeBytes() (total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.files {
		total += f.sizeBytes
	}
	return total
}
