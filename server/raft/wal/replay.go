package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"metastore.io/metastore/server/sys/disk"
)

// segmentReplayer replays the records of one segment file while Open recovers the WAL.
type segmentReplayer struct {
	log    *Log
	seg    *segment
	reader readAheadBuffer
	// firstInvalidOffset is the file offset of the first missing or invalid record. It is at or after
	// seg.endOffset, which is the end of the last completely written append.
	firstInvalidOffset int64
	// lastAppendOffset is the offset of the last complete append, or seg.endOffset if there is none.
	lastAppendOffset int64
	// endsWithSyncMark is true if the last complete append consists only of a sync mark, the empty record
	// that shows that all earlier records were synced.
	endsWithSyncMark bool
	pendingRecords   []record // the records of the append that is being read
}

// replay applies all complete appends, and sets seg.endOffset to the end of the last one.
func (r *segmentReplayer) replay() error {
	r.lastAppendOffset = r.seg.endOffset
	for {
		end, complete, err := r.readAppend()
		if err != nil || !complete {
			return err
		}
		for i := range r.pendingRecords {
			if err := r.applyRecord(&r.pendingRecords[i]); err != nil {
				return corruptionError(r.seg.path, r.seg.endOffset, "append %d, group %d: %v", r.log.nextAppendNumber,
					r.pendingRecords[i].groupID, err)
			}
		}
		r.endsWithSyncMark = len(r.pendingRecords) == 1 && r.pendingRecords[0].kind == recordSyncMark
		r.lastAppendOffset = r.seg.endOffset
		r.seg.endOffset = end
		r.log.nextAppendNumber++
	}
}

func (r *segmentReplayer) applyRecord(c *record) error {
	if c.kind == recordSyncMark {
		return nil
	}
	g := r.log.Group(c.groupID)
	if err := g.durableState.applyRecord(c); err != nil {
		return err
	}
	return g.publishRecord(c, r.seg, r.log.opts.EntryCacheBytes)
}

// readAppend reads the records of the next append into pendingRecords. complete is false if one of them is
// missing or corrupt, and firstInvalidOffset is then set to its offset.
func (r *segmentReplayer) readAppend() (end int64, complete bool, err error) {
	r.pendingRecords = r.pendingRecords[:0]
	for at := r.seg.endOffset; ; {
		h, payload, ok, err := r.readRecord(at, r.log.nextAppendNumber, r.log.nextAppendNumber)
		if err != nil {
			return 0, false, err
		}
		if !ok {
			r.firstInvalidOffset = at
			return 0, false, nil
		}
		c, err := decodePayload(h, bytes.Clone(payload), at+recordHeaderBytes)
		if err != nil {
			return 0, false, corruptionError(r.seg.path, at, "%v", err)
		}
		r.pendingRecords = append(r.pendingRecords, c)
		at += h.sizeBytes()
		if h.flags&flagLastRecordInAppend != 0 {
			return at, true, nil
		}
	}
}

// readRecord reads the record at file offset at. ok is true only if the record is valid and its append number
// is in the range [lowest, highest]. The payload is valid until the next call.
func (r *segmentReplayer) readRecord(at int64, lowest, highest uint64) (h recordHeader, payload []byte, ok bool, err error) {
	maxPayload := r.seg.sizeBytes - at - recordHeaderBytes
	if maxPayload < 0 {
		return h, nil, false, nil
	}
	b, err := r.reader.readBytesAt(at, recordHeaderBytes)
	if err != nil {
		return h, nil, false, err
	}
	h, ok = decodeRecordHeader(b)
	if !ok || h.appendNumber < lowest || h.appendNumber > highest || int64(h.payloadBytes) > maxPayload {
		return h, nil, false, nil
	}
	b, err = r.reader.readBytesAt(at, recordHeaderBytes+int(h.payloadBytes))
	if err != nil {
		return h, nil, false, err
	}
	ok = crc32.Update(r.seg.checksumSeed, crc32cTable, b[4:]) == h.crc
	return h, b[recordHeaderBytes:], ok, nil
}

// repairTornTail examines the bytes after the last complete append in the last segment. If they are a partial
// write that a crash interrupted, it overwrites them with zeros. If they contain a later append, the
// incomplete one was synced and then corrupted; if they contain a seal, the next segment is missing. In both
// cases repairTornTail returns an error.
func (r *segmentReplayer) repairTornTail() error {
	torn := r.log.nextAppendNumber
	if err := r.recordTornTail(torn); err != nil {
		return err
	}
	// Compute the highest append number that this segment could contain, given that every append takes at
	// least one record header.
	highest := torn + uint64(r.seg.sizeBytes/recordHeaderBytes)
	tornEnd := r.seg.endOffset
	for at := r.seg.endOffset; ; at += recordAlignBytes {
		var err error
		if at, err = r.findNextRecordCandidate(at, torn, highest); err != nil {
			return err
		}
		if at < 0 {
			return r.zeroFileRange(r.seg.endOffset, min(tornEnd, r.seg.sizeBytes))
		}
		h, _, ok, err := r.readRecord(at, torn, highest)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if h.appendNumber > torn && at == r.seg.endOffset { // only a seal can take the place of the expected append
			return corruptionError(r.log.filePath(segmentFileName(r.seg.seq+1)), 0,
				"the segment is missing, but the previous segment records that it was created")
		}
		if h.appendNumber > torn {
			return corruptionError(r.seg.path, r.firstInvalidOffset,
				"append %d is corrupt: it must have been synced, because append %d follows it at offset %d", torn, h.appendNumber, at)
		}
		tornEnd = max(tornEnd, at+h.sizeBytes())
	}
}

// recordTornTail saves the position of an incomplete write at the end of the WAL in Log.tornTail. torn is
// that write's append number. Nothing is saved unless at least one of its records has a valid header, which
// shows that the write had started.
func (r *segmentReplayer) recordTornTail(torn uint64) error {
	started := r.firstInvalidOffset > r.seg.endOffset
	if !started && r.firstInvalidOffset+recordHeaderBytes <= r.seg.sizeBytes {
		b, err := r.reader.readBytesAt(r.firstInvalidOffset, recordHeaderBytes)
		if err != nil {
			return err
		}
		h, ok := decodeRecordHeader(b)
		started = ok && h.appendNumber == torn
	}
	if started {
		r.log.tornTail = TornTail{File: r.seg.path, Offset: r.seg.endOffset}
	}
	return nil
}

// findNextRecordCandidate returns the first file offset at or after at whose bytes look like a record header
// with an append number in the range [lowest, highest], or -1 if there is none. It checks only the number,
// because it scans the whole unused part of the segment at every startup and must be fast.
func (r *segmentReplayer) findNextRecordCandidate(at int64, lowest, highest uint64) (int64, error) {
	for at+recordHeaderBytes <= r.seg.sizeBytes {
		b, err := r.reader.bufferedBytesAt(at)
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

func (r *segmentReplayer) zeroFileRange(from, to int64) error {
	if from == to {
		return nil
	}
	r.log.opts.Logger.Warn("raft log: removed a torn write at the end of the WAL; it was never acknowledged, so no data is lost",
		"segment", r.seg.path, "offset", from, "size_bytes", to-from)
	for at := from; at < to; at += zeroBufferBytes {
		if _, err := r.seg.file.WriteAt(zeroBuffer[:min(zeroBufferBytes, to-at)], at); err != nil {
			return fmt.Errorf("remove a torn write from %s: %w", r.seg.path, err)
		}
	}
	return nil
}

// rewriteAndSyncLastAppend rewrites the last complete append and syncs the segment, so that everything that was
// recovered is durable. The rewrite is needed if the previous process exited because its fsync failed: the
// append is then in the page cache but not on disk, and another fsync alone would not write it.
func (r *segmentReplayer) rewriteAndSyncLastAppend() error {
	b, err := r.reader.readBytesAt(r.lastAppendOffset, int(r.seg.endOffset-r.lastAppendOffset))
	if err != nil {
		return err
	}
	if _, err := r.seg.file.WriteAt(b, r.lastAppendOffset); err != nil {
		return fmt.Errorf("write %s at offset %d: %w", r.seg.path, r.lastAppendOffset, err)
	}
	if err := r.seg.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", r.seg.path, err)
	}
	return nil
}

// readAheadBytes is how much of a segment is read at once during recovery.
const readAheadBytes = 1 << 20

// readAheadBuffer reads a file sequentially with few system calls.
type readAheadBuffer struct {
	file           disk.File
	fileSizeBytes  int64
	bufStartOffset int64
	buf            []byte
}

// bufferedBytesAt returns all buffered bytes from file offset at, reading from the file if necessary. It
// returns at least recordHeaderBytes, so the file must extend that far.
func (w *readAheadBuffer) bufferedBytesAt(at int64) ([]byte, error) {
	if _, err := w.readBytesAt(at, recordHeaderBytes); err != nil {
		return nil, err
	}
	return w.buf[at-w.bufStartOffset:], nil
}

// readBytesAt returns n bytes at offset at, which must be within the file. They are valid until the next call.
func (w *readAheadBuffer) readBytesAt(at int64, n int) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	if at < w.bufStartOffset || at+int64(n) > w.bufStartOffset+int64(len(w.buf)) {
		length := min(max(int64(n), readAheadBytes), w.fileSizeBytes-at)
		if int64(cap(w.buf)) < length {
			w.buf = make([]byte, length)
		}
		w.bufStartOffset = at
		w.buf = w.buf[:length]
		if _, err := w.file.ReadAt(w.buf, at); err != nil {
			w.buf = w.buf[:0]
			return nil, fmt.Errorf("read log segment: %w", err)
		}
	}
	return w.buf[at-w.bufStartOffset:][:n], nil
}
