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
	segmentsPerPack, packBytes, largeSegmentBytes = 256, 4 << 20, 1 << 20
	// bytesPerCheckpoint is the minimum size of the segments between two checkpoints, per keyspace. A
	// checkpoint takes about 100 bytes per keyspace, so checkpoints add at most a fixed fraction to the
	// archive, no matter how many keyspaces are idle.
	bytesPerCheckpoint = 1600
	// maxPendingDeletions is the number of packs whose replaced segments can be queued for deletion. If the
	// queue is full, the segments remain until their generation expires.
	maxPendingDeletions = 16
)

// pack accumulates the recent segments until they are rewritten as a single object.
type pack struct {
	// segmentInfo describes the accumulated segments as a whole. It is the zero value if the pack is empty.
	segment
	encoded [][]byte
	bytes   int
	// uploaded lists the segments that this process uploaded, which it deletes after writing the pack.
	// Segments of an earlier process remain until their generation expires, because that process may still be
	// running and need them.
	uploaded []segment
}

func (p pack) withSegment(s segment, encoded []byte) pack {
	p.segment, p.encoded, p.bytes = p.extend(s), append(p.encoded, encoded), p.bytes+len(encoded)
	return p
}

// activeGeneration is the state of the generation being written. It is shared with the pruning goroutine
// under Archiver.mu.
type activeGeneration struct {
	// dir is empty until the first pack is written.
	dir            generationDir
	packs          []segment
	archivedMillis int64
	// packMissing reports that one of the packs no longer exists at the destination.
	packMissing bool
}

func (a *Archiver) currentGeneration() activeGeneration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.active
}

func (a *Archiver) updateGeneration(change func(*activeGeneration)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.active)
}

func (a *Archiver) markPackMissing(dir generationDir) {
	a.updateGeneration(func(r *activeGeneration) { r.packMissing = r.packMissing || r.dir == dir })
}

// endGeneration resets the active generation and reports whether one of its packs was missing.
func (a *Archiver) endGeneration() (lost bool) {
	a.updateGeneration(func(r *activeGeneration) { lost, *r = r.packMissing, activeGeneration{} })
	return lost
}

// appendCheckpoint adds a checkpoint as the first record of the open segment, if a checkpoint is due.
func (a *Archiver) appendCheckpoint(records []byte, at time.Time) ([]byte, error) {
	a.open.hasCheckpoint = false
	if !a.open.startsBase && (a.pack.id != 0 || a.sinceCheckpointBytes < bytesPerCheckpoint*a.cursor.Len()) {
		return records, nil
	}
	checkpoint := a.cursor.Checkpoint()
	if checkpoint == nil {
		return records, nil
	}
	a.open.hasCheckpoint = true
	return appendRecord(records, at, checkpoint)
}

// flush uploads the open segment if it has any records. A retry uses the same object name and the same
// records.
func (a *Archiver) flush(ctx context.Context) error {
	if len(a.records) == 0 {
		return nil
	}
	for a.open.id == 0 || a.open.id == fenceID {
		a.open.id = rand.Uint64()
	}
	encoded, err := encodeSegment(a.header(), a.records, a.config.Recipients)
	if err != nil {
		return err
	}
	s, p := a.open, a.pack.withSegment(a.open, encoded)
	if s.startsBase || s.completesBase || len(a.records) >= segmentBytes || len(encoded) >= largeSegmentBytes || len(p.encoded) >= a.segmentsPerPack || p.bytes >= packBytes {
		err = a.putPack(ctx, p)
	} else {
		s.dir = a.currentGeneration().dir.recentDir(p.parent)
		if err = a.put(ctx, s, encoded); err == nil {
			a.pack, a.pack.uploaded = p, append(p.uploaded, s)
		}
	}
	if err != nil {
		return err
	}
	a.trackCheckpointDistance(s, len(encoded))
	a.updateGeneration(func(r *activeGeneration) { r.archivedMillis = a.ArchivedMillis })
	if s.completesBase {
		a.config.Logger.Info("base snapshot complete", "keyspaces", a.cursor.Len(), "bytes", a.BaseBytes)
	}
	if s.startsBase || s.completesBase {
		select {
		case a.pruneNow <- struct{}{}:
		default:
		}
	}
	a.open, a.records, a.changed = segment{parent: s.id}, a.records[:0], map[uint32]bool{}
	a.publishStatus()
	return nil
}

func (a *Archiver) trackCheckpointDistance(s segment, bytes int) {
	if a.sinceCheckpointBytes += bytes; s.hasCheckpoint || s.startsBase {
		a.sinceCheckpointBytes = 0
	}
}

// flushPack rewrites the recent segments, if any, as a pack.
func (a *Archiver) flushPack(ctx context.Context) error {
	if a.pack.id == 0 {
		return nil
	}
	return a.putPack(ctx, a.pack)
}

func (a *Archiver) putPack(ctx context.Context, p pack) error {
	dir := a.currentGeneration().dir
	if p.startsBase {
		dir = newGenerationDir(a.ArchivedMillis, p.segment)
	}
	p.dir = dir.packsDir()
	if err := a.put(ctx, p.segment, p.encoded...); err != nil {
		return err
	}
	a.updateGeneration(func(r *activeGeneration) { r.dir, r.packs = dir, append(r.packs, p.segment) })
	if a.pack = (pack{}); len(p.uploaded) > 0 {
		select {
		case a.replaced <- p.uploaded:
		default:
		}
	}
	return nil
}

func (a *Archiver) put(ctx context.Context, object segment, encoded ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	b := encodeObject(encoded...)
	if err := a.archive.Store.Put(ctx, object.objectName(a.archive.Name), bytes.NewReader(b), int64(len(b))); err != nil {
		return err
	}
	a.config.Logger.Debug("stored", "object", object.objectName(a.archive.Name), "bytes", len(b))
	return nil
}

// header builds the header of the open segment.
func (a *Archiver) header() *segmentHeader {
	a.ClusterID = a.cursor.ClusterID
	h := &segmentHeader{
		File: a.open.fileName(), Compression: a.config.Compression, Recipients: a.recipientsFingerprint(),
		Delta: !a.open.startsBase && !a.open.hasCheckpoint, progress: a.progress,
	}
	if len(a.config.Recipients) > 0 {
		h.Encryption = codec.Age
	}
	add := func(k *changefeed.Keyspace) {
		p := k.Position
		h.Positions = append(h.Positions, position{Origin: p.Origin, ID: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying, BaseComplete: k.Complete})
	}
	if !h.Delta {
		for _, k := range a.cursor.Keyspaces() {
			add(k)
		}
		return h
	}
	for _, origin := range slices.Sorted(maps.Keys(a.changed)) {
		if k := a.cursor.Get(origin); k != nil {
			add(k)
		} else {
			h.Deleted = append(h.Deleted, origin)
		}
	}
	return h
}

// recipientsFingerprint returns the value of segmentHeader.RecipientsFingerprint: a short hash of the age
// recipients, or empty without encryption.
func (a *Archiver) recipientsFingerprint() string {
	if len(a.config.Recipients) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, a.config.Recipients))
	return hex.EncodeToString(sum[:8])
}
