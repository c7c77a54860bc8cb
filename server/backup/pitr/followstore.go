package pitr

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/store/changefeed"
)

const (
	// A pack is written when it reaches segmentsPerPack segments or packBytes. It is also written when a
	// segment reaches largeSegmentBytes, so that a large segment is not uploaded twice. Even at one segment
	// per second, a day then has fewer than 600 small objects.
	packSegments, packBytes, largeSegmentBytes = 256, 4 << 20, 1 << 20
	// bytesPerCheckpoint is the minimum size of the segments between two checkpoints, per keyspace. A
	// checkpoint takes about 100 bytes per keyspace, so checkpoints add at most a fixed fraction to the
	// archive, no matter how many keyspaces are idle.
	bytesPerCheckpoint = 1600
	// maxPendingDeletions is the number of packs whose replaced segments can be queued for deletion. If the
	// queue is full, the segments remain until their generation expires.
	maxReplaced = 16
)

// pack accumulates the recent segments until they are rewritten as a single object.
type pack struct {
	// segment describes the accumulated segments as a whole. It is the zero value if the pack is empty.
	segment
	encoded [][]byte
	bytes   int
	// uploaded lists the segments that this process uploaded, which it deletes after writing the pack.
	// Segments of an earlier process remain until their generation expires, because that process may still be
	// running and need them.
	own []segment
}

func (p pack) with(s segment, encoded []byte) pack {
	p.segment, p.encoded, p.bytes = p.extend(s), append(p.encoded, encoded), p.bytes+len(encoded)
	return p
}

// activeGeneration is the state of the generation being written. It is shared with the pruning goroutine
// under Archiver.mu.
type storedRound struct {
	// dir is empty until the first pack is written.
	dir            roundDir
	packs          []segment
	archivedMillis int64
	// packMissing reports that one of the packs no longer exists at the destination.
	lost bool
}

func (f *Archiver) currentRound() storedRound {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.round
}

func (f *Archiver) changeRound(change func(*storedRound)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.round)
}

func (f *Archiver) markLost(dir roundDir) {
	f.changeRound(func(r *storedRound) { r.lost = r.lost || r.dir == dir })
}

// endGeneration resets the active generation and reports whether one of its packs was missing.
func (f *Archiver) leaveRound() (lost bool) {
	f.changeRound(func(r *storedRound) { lost, *r = r.lost, storedRound{} })
	return lost
}

// appendCheckpoint adds a checkpoint as the first record of the open segment, if a checkpoint is due.
func (f *Archiver) appendCheckpoint(records []byte, at time.Time) ([]byte, error) {
	f.open.checkpoint = false
	if !f.open.full && (f.pack.id != 0 || f.sinceCheckpointBytes < bytesPerCheckpoint*f.cursor.Len()) {
		return records, nil
	}
	checkpoint := f.cursor.Checkpoint()
	if checkpoint == nil {
		return records, nil
	}
	f.open.checkpoint = true
	return appendRecord(records, at, checkpoint)
}

// flush uploads the open segment if it has any records. A retry uses the same object name and the same
// records.
func (f *Archiver) store(ctx context.Context) error {
	if len(f.records) == 0 {
		return nil
	}
	for f.open.id == 0 || f.open.id == fenceID {
		f.open.id = rand.Uint64()
	}
	encoded, err := encodeSegment(f.header(), f.records, f.o.Recipients)
	if err != nil {
		return err
	}
	s, p := f.open, f.pack.with(f.open, encoded)
	if s.full || s.whole || len(f.records) >= segmentBytes || len(encoded) >= largeSegmentBytes || len(p.encoded) >= f.packSegments || p.bytes >= packBytes {
		err = f.putPack(ctx, p)
	} else {
		s.dir = f.currentRound().dir.recent(p.parent)
		if err = f.put(ctx, s, encoded); err == nil {
			f.pack, f.pack.own = p, append(p.own, s)
		}
	}
	if err != nil {
		return err
	}
	f.countStored(s, len(encoded))
	f.changeRound(func(r *storedRound) { r.archivedMillis = f.ArchivedMillis })
	if s.whole {
		f.o.Logger.Info("base snapshot complete", "keyspaces", f.cursor.Len(), "bytes", f.CopyBytes)
	}
	if s.full || s.whole {
		select {
		case f.pruneNow <- struct{}{}:
		default:
		}
	}
	f.open, f.records, f.changed = segment{parent: s.id}, f.records[:0], map[uint32]bool{}
	f.publish()
	return nil
}

func (f *Archiver) countStored(s segment, bytes int) {
	if f.sinceCheckpointBytes += bytes; s.checkpoint || s.full {
		f.sinceCheckpointBytes = 0
	}
}

// flushPack rewrites the recent segments, if any, as a pack.
func (f *Archiver) storePack(ctx context.Context) error {
	if f.pack.id == 0 {
		return nil
	}
	return f.putPack(ctx, f.pack)
}

func (f *Archiver) putPack(ctx context.Context, p pack) error {
	dir := f.currentRound().dir
	if p.full {
		dir = newRoundDir(f.ArchivedMillis, p.segment)
	}
	p.dir = dir.packs()
	if err := f.put(ctx, p.segment, p.encoded...); err != nil {
		return err
	}
	f.changeRound(func(r *storedRound) { r.dir, r.packs = dir, append(r.packs, p.segment) })
	if f.pack = (pack{}); len(p.own) > 0 {
		select {
		case f.replaced <- p.own:
		default:
		}
	}
	return nil
}

func (f *Archiver) put(ctx context.Context, object segment, encoded ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	b := encodeObject(encoded...)
	if err := f.archive.Store.Put(ctx, object.in(f.archive.Name), bytes.NewReader(b), int64(len(b))); err != nil {
		return err
	}
	f.o.Logger.Debug("stored", "object", object.in(f.archive.Name), "bytes", len(b))
	return nil
}

// header builds the header of the open segment.
func (f *Archiver) header() *segmentHeader {
	f.ClusterID = f.cursor.ClusterID
	h := &segmentHeader{
		File: f.open.file(), Compression: f.o.Compression, Recipients: f.recipients(),
		Delta: !f.open.full && !f.open.checkpoint, progress: f.progress,
	}
	if len(f.o.Recipients) > 0 {
		h.Encryption = codec.Age
	}
	add := func(k *changefeed.Keyspace) {
		p := k.Position
		h.Positions = append(h.Positions, position{Origin: p.Origin, ID: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying, Whole: k.Whole})
	}
	if !h.Delta {
		for _, k := range f.cursor.Keyspaces() {
			add(k)
		}
		return h
	}
	for _, origin := range slices.Sorted(maps.Keys(f.changed)) {
		if k := f.cursor.Get(origin); k != nil {
			add(k)
		} else {
			h.Deleted = append(h.Deleted, origin)
		}
	}
	return h
}

// recipientsFingerprint returns the value of segmentHeader.Recipients: a short hash of the age recipients, or
// empty without encryption.
func (f *Archiver) recipients() string {
	if len(f.o.Recipients) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, f.o.Recipients))
	return hex.EncodeToString(sum[:8])
}
