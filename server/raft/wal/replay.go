package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"metastore.io/metastore/server/sys/disk"
)

// replayer applies one segment's appends to the log that is being opened.
type replayer struct {
	log *Log
	seg *segment
	win window
	// badAt is the offset of the first record that is not part of a complete append. It is not
	// below seg.end, the offset at which that append would begin.
	badAt int64
	// lastAt is the offset of the last complete append; seg.end: there is none.
	lastAt int64
	// endsWithMark: the last complete append is a mark.
	endsWithMark bool
	pending      []change // the changes of the append that is being read
}

// replay applies all complete appends, and sets seg.end to the end of the last one.
func (r *replayer) replay() error {
	r.lastAt = r.seg.end
	for {
		end, whole, err := r.readAppend()
		if err != nil || !whole {
			return err
		}
		for i := range r.pending {
			if err := r.apply(&r.pending[i]); err != nil {
				return corrupt(r.seg.name, r.seg.end, "append %d, group %d: %v", r.log.nextAppend, r.pending[i].group, err)
			}
		}
		r.endsWithMark = len(r.pending) == 1 && r.pending[0].kind == recordMark
		r.lastAt, r.seg.end = r.seg.end, end
		r.log.nextAppend++
	}
}

func (r *replayer) apply(c *change) error {
	if c.kind == recordMark {
		return nil
	}
	g := r.log.Group(c.group)
	if err := g.recorded.apply(c); err != nil {
		return err
	}
	return g.publish(c, r.seg, r.log.o.CacheBytes)
}

// readAppend reads the records of the next append into pending. whole is false if some
// are missing or damaged; badAt is then the offset of the first of them.
func (r *replayer) readAppend() (end int64, whole bool, err error) {
	r.pending = r.pending[:0]
	for at := r.seg.end; ; {
		h, payload, ok, err := r.record(at, r.log.nextAppend, r.log.nextAppend)
		if err != nil {
			return 0, false, err
		}
		if !ok {
			r.badAt = at
			return 0, false, nil
		}
		c, err := decodePayload(h, bytes.Clone(payload), at+recordHeaderBytes)
		if err != nil {
			return 0, false, corrupt(r.seg.name, at, "%v", err)
		}
		r.pending = append(r.pending, c)
		at += h.sizeBytes()
		if h.flags&flagLast != 0 {
			return at, true, nil
		}
	}
}

// record reads the record at an offset. ok is false if there is none that verifies and
// has an append number from lowest to highest. The payload is valid until the next
// call.
func (r *replayer) record(at int64, lowest, highest uint64) (h recordHeader, payload []byte, ok bool, err error) {
	room := r.seg.sizeBytes - at - recordHeaderBytes
	if room < 0 {
		return h, nil, false, nil
	}
	b, err := r.win.bytes(at, recordHeaderBytes)
	if err != nil {
		return h, nil, false, err
	}
	h, ok = decodeRecordHeader(b)
	if !ok || h.number < lowest || h.number > highest || int64(h.length) > room {
		return h, nil, false, nil
	}
	b, err = r.win.bytes(at, recordHeaderBytes+int(h.length))
	if err != nil {
		return h, nil, false, err
	}
	ok = crc32.Update(r.seg.epochSum, castagnoli, b[4:]) == h.crc
	return h, b[recordHeaderBytes:], ok, nil
}

// cutTornTail looks at what follows the complete appends of the last segment. If that
// is an unfinished append, it overwrites it with zeros. If it is a damaged one, it
// returns an error.
func (r *replayer) cutTornTail() error {
	torn := r.log.nextAppend
	if err := r.noteTornTail(torn); err != nil {
		return err
	}
	// The segment has no room for more appends than this.
	highest := torn + uint64(r.seg.sizeBytes/recordHeaderBytes)
	remainsEnd := r.seg.end
	for at := r.seg.end; ; at += recordAlignBytes {
		var err error
		if at, err = r.nextCandidate(at, torn, highest); err != nil {
			return err
		}
		if at < 0 {
			return r.zero(r.seg.end, min(remainsEnd, r.seg.sizeBytes))
		}
		h, _, ok, err := r.record(at, torn, highest)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if h.number > torn {
			return corrupt(r.seg.name, r.badAt, "append %d is damaged: append %d at offset %d was written after it was synced", torn, h.number, at)
		}
		remainsEnd = max(remainsEnd, at+h.sizeBytes())
	}
}

// noteTornTail notes the position of an unfinished append. It needs proof that a part was
// written: a valid record, or the header of an invalid one.
func (r *replayer) noteTornTail(torn uint64) error {
	begun := r.badAt > r.seg.end
	if !begun && r.badAt+recordHeaderBytes <= r.seg.sizeBytes {
		b, err := r.win.bytes(r.badAt, recordHeaderBytes)
		if err != nil {
			return err
		}
		h, ok := decodeRecordHeader(b)
		begun = ok && h.number == torn
	}
	if begun {
		r.log.torn = TornTail{File: r.seg.name, Offset: r.seg.end}
	}
	return nil
}

// nextCandidate returns the first offset from at on where a record may have an append
// number from lowest to highest; negative: there is none. It looks at nothing else,
// since it has to go through whole segments of old bytes at each start.
func (r *replayer) nextCandidate(at int64, lowest, highest uint64) (int64, error) {
	for at+recordHeaderBytes <= r.seg.sizeBytes {
		b, err := r.win.rest(at)
		if err != nil {
			return 0, err
		}
		for ; len(b) >= recordHeaderBytes; b = b[recordAlignBytes:] {
			if number := binary.LittleEndian.Uint64(b[16:recordHeaderBytes]); number-lowest <= highest-lowest {
				return at, nil
			}
			at += recordAlignBytes
		}
	}
	return -1, nil
}

func (r *replayer) zero(from, to int64) error {
	if from == to {
		return nil
	}
	r.log.o.Logger.Warn("raft log: removed an unfinished append; nobody was told that it was stored", "segment", r.seg.name, "offset", from, "size_bytes", to-from)
	for at := from; at < to; at += zeroBytes {
		if _, err := r.seg.file.WriteAt(zeros[:min(zeroBytes, to-at)], at); err != nil {
			return fmt.Errorf("remove an unfinished append from %s: %w", r.seg.name, err)
		}
	}
	return nil
}

// syncAgain makes the recovered appends durable. It writes the last one again first: if
// the last process ended because its sync failed, the append is in the page cache but
// not on disk, and a sync alone would not write it.
func (r *replayer) syncAgain() error {
	b, err := r.win.bytes(r.lastAt, int(r.seg.end-r.lastAt))
	if err != nil {
		return err
	}
	if _, err := r.seg.file.WriteAt(b, r.lastAt); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", r.seg.name, r.lastAt, err)
	}
	if err := r.seg.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", r.seg.name, err)
	}
	return nil
}

// windowBytes is how much of a segment is read at once.
const windowBytes = 1 << 20

// window reads a file front to back with few reads.
type window struct {
	file      disk.File
	sizeBytes int64
	start     int64
	buf       []byte
}

// rest returns the bytes of the window from offset at on. They are at least a record
// header, which the file must have there.
func (w *window) rest(at int64) ([]byte, error) {
	if _, err := w.bytes(at, recordHeaderBytes); err != nil {
		return nil, err
	}
	return w.buf[at-w.start:], nil
}

// bytes returns n bytes at offset at, which the file must have. They are valid until
// the next call.
func (w *window) bytes(at int64, n int) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	if at < w.start || at+int64(n) > w.start+int64(len(w.buf)) {
		length := min(max(int64(n), windowBytes), w.sizeBytes-at)
		if int64(cap(w.buf)) < length {
			w.buf = make([]byte, length)
		}
		w.start, w.buf = at, w.buf[:length]
		if _, err := w.file.ReadAt(w.buf, at); err != nil {
			w.buf = w.buf[:0]
			return nil, fmt.Errorf("read log segment: %w", err)
		}
	}
	return w.buf[at-w.start:][:n], nil
}
