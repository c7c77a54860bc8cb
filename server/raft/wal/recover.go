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
	l := &Log{opts: o, groups: map[GroupID]*Group{}, nextAppend: 1}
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
	if o.CacheBytes == 0 {
		o.CacheBytes = defaultCacheBytes
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Rand == nil {
		o.Rand = rand.Reader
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
		err = l.create()
	} else {
		err = l.recover(seqs)
	}
	if err != nil {
		return err
	}
	l.mayReclaim = true
	return l.seal()
}

// listSegments returns the sequence numbers of the segments. It also removes the spare files, because the
// volume may have no other space for what is written during startup.
func (l *Log) listSegments() (seqs []uint64, err error) {
	names, err := l.opts.FS.List(l.opts.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if seq, ok := parseSegmentName(name); ok {
			seqs = append(seqs, seq)
		} else if strings.HasPrefix(name, sparePrefix) {
			if err := l.opts.FS.Remove(l.path(name)); err != nil {
				return nil, err
			}
		}
	}
	return seqs, nil
}

// create initializes a new WAL.
func (l *Log) create() error {
	var salt [4]byte
	if _, err := io.ReadFull(l.opts.Rand, salt[:]); err != nil {
		return fmt.Errorf("generate a salt: %w", err)
	}
	l.salt = binary.LittleEndian.Uint32(salt[:])
	if err := l.opts.FS.SyncDir(filepath.Dir(filepath.Clean(l.opts.Dir))); err != nil {
		return err
	}
	s, err := l.newSegment(1, l.nextAppend)
	if err != nil {
		return err
	}
	l.segments = append(l.segments, s)
	return nil
}

// recover replays the segments in order, and removes a torn tail. It first syncs the directory, because the
// previous process may have been killed between renaming a new segment and syncing the directory.
func (l *Log) recover(seqs []uint64) error {
	if err := l.opts.FS.SyncDir(l.opts.Dir); err != nil {
		return err
	}
	var r *replayer
	for i, seq := range seqs {
		if seq != seqs[0]+uint64(i) {
			return corruptionError(l.path(segmentName(seqs[0]+uint64(i))), 0, "the segment is missing, but a later segment exists")
		}
		next, err := l.openSegment(seq, i == 0, r)
		if err != nil {
			return err
		}
		r = next
		if err := r.replay(); err != nil {
			return err
		}
	}
	if err := r.cutTornTail(); err != nil {
		return err
	}
	if err := r.resyncLastAppend(); err != nil {
		return err
	}
	if err := l.checkComplete(); err != nil {
		return err
	}
	l.opts.Logger.Info("raft log recovered", "segments", len(l.segments), "size_bytes", l.SizeBytes(), "appends", l.nextAppend-1)
	return nil
}

// openSegment verifies a segment's header, and that its appends continue those of the previous segment. prev
// is the segmentReplayer of the previous segment, or nil.
func (l *Log) openSegment(seq uint64, first bool, prev *replayer) (*replayer, error) {
	s := &segment{seq: seq, path: l.path(segmentName(seq)), end: segmentHeaderBytes}
	var err error
	if s.file, err = l.opts.FS.Open(s.path); err != nil {
		return nil, err
	}
	l.segments = append(l.segments, s)
	if s.sizeBytes, err = s.file.SizeBytes(); err != nil {
		return nil, err
	}
	l.sizeBytes.Add(s.sizeBytes)
	r := &replayer{log: l, seg: s, reader: readAheadBuffer{file: s.file, sizeBytes: s.sizeBytes}}
	b, err := r.reader.bytes(0, int(min(segmentHeaderBytes, s.sizeBytes)))
	if err != nil {
		return nil, err
	}
	h, err := decodeSegmentHeader(b)
	if err != nil {
		return nil, fmt.Errorf("%s: offset 0: %w", s.path, err)
	}
	if first {
		l.salt, l.nextAppend = uint32(h.epoch>>32), h.firstAppend
	}
	if prev != nil && prev.endsWithMark && h.firstAppend == l.nextAppend-1 {
		l.nextAppend-- // the append after a sync mark reuses the mark's number
	}
	if h.seq != seq || h.epoch != segmentEpoch(l.salt, seq) {
		return nil, corruptionError(s.path, 0, "the segment belongs to another log or has a different sequence number (%d)", h.seq)
	}
	if h.firstAppend != l.nextAppend {
		return nil, corruptionError(prev.seg.path, prev.invalidOffset, "append %d is corrupt or missing: the next segment begins with append %d", l.nextAppend, h.firstAppend)
	}
	s.checksumSeed = epochCRC(h.epoch)
	return r, nil
}

// checkComplete finishes a recovery by checking that no uncompacted entry is missing.
func (l *Log) checkComplete() error {
	for _, g := range l.sortedGroups() {
		g.latestHard = g.recorded.hard
		g.firstSegment = 0
		if len(g.locations) == 0 {
			continue
		}
		first := g.locations[0].seg
		if first == nil {
			return corruptionError(l.segments[0].path, segmentHeaderBytes, "entry %d of group %d is in an earlier segment, which is missing", g.compacted.Index+1, g.id)
		}
		g.firstSegment = first.seq
	}
	return nil
}

func corruptionError(name string, offset int64, format string, args ...any) error {
	return fmt.Errorf("%s: offset %d: %w: %s", name, offset, ErrCorrupt, fmt.Sprintf(format, args...))
}
