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
	// The archiver merges small segments into one object, a pack, once they number segmentsPerPack or total
	// packFlushThresholdBytes. A segment of largeSegmentBytes or more goes into a pack immediately, so that
	// it is not uploaded twice. Even at one segment per second, a day then leaves fewer than 600 small
	// objects.
	segmentsPerPack, packFlushThresholdBytes, largeSegmentBytes = 256, 4 << 20, 1 << 20
	// checkpointGapBytesPerKeyspace, times the number of keyspaces, is the minimum amount of data archived
	// between two checkpoints. A checkpoint is a record that lists every keyspace's position, at about 100
	// bytes each. Checkpoints therefore add at most a fixed fraction to the archive, no matter how many
	// keyspaces are idle.
	checkpointGapBytesPerKeyspace = 1600
	// maxPendingDeletions limits the queue of segment batches that are waiting to be deleted because they
	// were merged into a larger object. If the queue is full, a batch remains in the archive until its
	// retention period ends.
	maxPendingDeletions = 16
)

// segmentPack accumulates recently uploaded small segments until they are rewritten as a single object, a
// pack.
type segmentPack struct {
	// segmentInfo describes the accumulated segments as a whole. It is the zero value if the pack is empty.
	segmentInfo
	encodedSegments [][]byte
	sizeBytes       int
	// uploadedSegments lists the segments that this process uploaded individually, and will delete once it
	// has written them as a pack. Segments of an earlier archiver process remain until they expire, because
	// that process may still be running and need them.
	uploadedSegments []segmentInfo
}

func (p segmentPack) withSegment(s segmentInfo, encoded []byte) segmentPack {
	p.segmentInfo, p.encodedSegments, p.sizeBytes = p.mergeWithNext(s), append(p.encodedSegments, encoded), p.sizeBytes+len(encoded)
	return p
}

// activeGeneration is the state of the generation (a base snapshot and the changes after it) that the
// archiver is writing. It is shared with the pruning goroutine, and guarded by Archiver.mu.
type activeGeneration struct {
	// dir is the generation's directory in the archive. It is empty until the first object has been uploaded.
	dir                generationDir
	writtenPacks       []segmentInfo
	totalCoveredMillis int64
	// hasMissingPack is true if an object in writtenPacks has disappeared from the destination.
	hasMissingPack bool
}

func (a *Archiver) currentGeneration() activeGeneration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.activeGeneration
}

func (a *Archiver) updateGeneration(change func(*activeGeneration)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.activeGeneration)
}

func (a *Archiver) markPackMissing(dir generationDir) {
	a.updateGeneration(func(r *activeGeneration) { r.hasMissingPack = r.hasMissingPack || r.dir == dir })
}

// endGeneration resets a.activeGeneration, and reports whether an object of that generation had disappeared
// from the destination.
func (a *Archiver) endGeneration() (lost bool) {
	a.updateGeneration(func(r *activeGeneration) { lost, *r = r.hasMissingPack, activeGeneration{} })
	return lost
}

// appendCheckpointIfDue starts a new segment's records with a checkpoint, if one is due. A checkpoint lists
// the positions of all keyspaces, so that a search can start at this segment.
func (a *Archiver) appendCheckpointIfDue(records []byte, at time.Time) ([]byte, error) {
	a.openSegment.hasCheckpoint = false
	if !a.openSegment.startsBaseSnapshot && (a.pendingPack.id != 0 || a.bytesSinceCheckpoint < checkpointGapBytesPerKeyspace*a.feedCursor.KeyspaceCount()) {
		return records, nil
	}
	checkpoint := a.feedCursor.CheckpointResponse()
	if checkpoint == nil {
		return records, nil
	}
	a.openSegment.hasCheckpoint = true
	return appendRecord(records, at, checkpoint)
}

// flushOpenSegment uploads the buffered records, if there are any, as a segment. After a failure, the next
// call uploads the same records under the same object name.
func (a *Archiver) flushOpenSegment(ctx context.Context) error {
	if len(a.bufferedRecords) == 0 {
		return nil
	}
	for a.openSegment.id == 0 || a.openSegment.id == legacyReaderFenceID {
		a.openSegment.id = rand.Uint64()
	}
	encoded, err := encodeSegment(a.buildSegmentHeader(), a.bufferedRecords, a.config.AgeRecipients)
	if err != nil {
		return err
	}
	s, p := a.openSegment, a.pendingPack.withSegment(a.openSegment, encoded)
	if s.startsBaseSnapshot || s.completesBaseSnapshot || len(a.bufferedRecords) >= segmentFlushThresholdBytes || len(encoded) >= largeSegmentBytes || len(p.encodedSegments) >= a.segmentsPerPack || p.sizeBytes >= packFlushThresholdBytes {
		err = a.uploadPack(ctx, p)
	} else {
		s.dir = a.currentGeneration().dir.recentSegmentsDir(p.parentID)
		if err = a.uploadObject(ctx, s, encoded); err == nil {
			a.pendingPack, a.pendingPack.uploadedSegments = p, append(p.uploadedSegments, s)
		}
	}
	if err != nil {
		return err
	}
	a.updateBytesSinceCheckpoint(s, len(encoded))
	a.updateGeneration(func(r *activeGeneration) { r.totalCoveredMillis = a.TotalCoveredMillis })
	if s.completesBaseSnapshot {
		a.config.Logger.Info("base snapshot complete", "keyspaces", a.feedCursor.KeyspaceCount(), "bytes", a.BaseSnapshotBytes)
	}
	if s.startsBaseSnapshot || s.completesBaseSnapshot {
		select {
		case a.pruneRequestCh <- struct{}{}:
		default:
		}
	}
	a.openSegment, a.bufferedRecords, a.changedKeyspaceOriginalIDs = segmentInfo{parentID: s.id}, a.bufferedRecords[:0], map[uint32]bool{}
	a.publishStatus()
	return nil
}

func (a *Archiver) updateBytesSinceCheckpoint(s segmentInfo, bytes int) {
	if a.bytesSinceCheckpoint += bytes; s.hasCheckpoint || s.startsBaseSnapshot {
		a.bytesSinceCheckpoint = 0
	}
}

// flushPack uploads the pending small segments, if any, again as a single object (a pack) that replaces them.
func (a *Archiver) flushPack(ctx context.Context) error {
	if a.pendingPack.id == 0 {
		return nil
	}
	return a.uploadPack(ctx, a.pendingPack)
}

func (a *Archiver) uploadPack(ctx context.Context, p segmentPack) error {
	dir := a.currentGeneration().dir
	if p.startsBaseSnapshot {
		dir = newGenerationDir(a.TotalCoveredMillis, p.segmentInfo)
	}
	p.dir = dir.packsDir()
	if err := a.uploadObject(ctx, p.segmentInfo, p.encodedSegments...); err != nil {
		return err
	}
	a.updateGeneration(func(r *activeGeneration) { r.dir, r.writtenPacks = dir, append(r.writtenPacks, p.segmentInfo) })
	if a.pendingPack = (segmentPack{}); len(p.uploadedSegments) > 0 {
		select {
		case a.replacedSegmentsCh <- p.uploadedSegments:
		default:
		}
	}
	return nil
}

func (a *Archiver) uploadObject(ctx context.Context, object segmentInfo, encoded ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, segmentUploadTimeout)
	defer cancel()
	b := encodeObject(encoded...)
	if err := a.archive.Store.Put(ctx, object.objectName(a.archive.Name), bytes.NewReader(b), int64(len(b))); err != nil {
		return err
	}
	a.config.Logger.Debug("stored", "object", object.objectName(a.archive.Name), "bytes", len(b))
	return nil
}

// buildSegmentHeader builds the header of the segment that is about to be uploaded.
func (a *Archiver) buildSegmentHeader() *segmentHeader {
	a.ClusterID = a.feedCursor.ClusterID
	h := &segmentHeader{
		FileName: a.openSegment.fileName(), Compression: a.config.Compression, RecipientsFingerprint: a.recipientsFingerprint(),
		ListsOnlyChangedKeyspaces: !a.openSegment.startsBaseSnapshot && !a.openSegment.hasCheckpoint, archiverProgress: a.archiverProgress,
	}
	if len(a.config.AgeRecipients) > 0 {
		h.Encryption = codec.EncryptionAge
	}
	add := func(k *changefeed.KeyspaceProgress) {
		p := k.Position
		h.KeyspacePositions = append(h.KeyspacePositions, storedFeedPosition{KeyspaceOriginalID: p.Origin, KeyspaceID: p.Id, Revision: p.Revision, SubRevision: p.Sub, FirstChangeCRC: p.Sum, BaseSnapshotInProgress: p.Copying, BaseSnapshotComplete: k.HasAllKeys})
	}
	if !h.ListsOnlyChangedKeyspaces {
		for _, k := range a.feedCursor.Keyspaces() {
			add(k)
		}
		return h
	}
	for _, origin := range slices.Sorted(maps.Keys(a.changedKeyspaceOriginalIDs)) {
		if k := a.feedCursor.KeyspaceByOrigin(origin); k != nil {
			add(k)
		} else {
			h.DeletedKeyspaceIDs = append(h.DeletedKeyspaceIDs, origin)
		}
	}
	return h
}

// recipientsFingerprint returns the value of segmentHeader.RecipientsFingerprint: a short hash of the age
// recipients, or empty without encryption.
func (a *Archiver) recipientsFingerprint() string {
	if len(a.config.AgeRecipients) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, a.config.AgeRecipients))
	return hex.EncodeToString(sum[:8])
}
