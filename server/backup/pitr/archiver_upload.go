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
	// These constants control when the archiver merges small segments into one larger object, called a pack.
	// It merges them once there are segmentsPerPack of them, or once their total size reaches
	// packFlushThresholdBytes. A segment of at least largeSegmentBytes is written directly as part of a pack,
	// so that it is not uploaded twice. Even at one segment per second, fewer than 600 small objects remain
	// per day.
	segmentsPerPack, packFlushThresholdBytes, largeSegmentBytes = 256, 4 << 20, 1 << 20
	// checkpointIntervalBytesPerKeyspace sets how often the archiver writes a checkpoint, a record of every
	// keyspace's position in the change feed. Two checkpoints are at least this many archived bytes apart,
	// multiplied by the number of keyspaces. A checkpoint takes about 100 bytes per keyspace, so the overhead
	// stays a small, fixed fraction of the archive.
	checkpointIntervalBytesPerKeyspace = 1600
	// maxPendingDeletions is the capacity of the queue for deleting segments that have been merged into a
	// larger object. Each queue entry is one batch of segments. If the queue is full, the batch is not
	// deleted until it expires.
	maxPendingDeletions = 16
)

// segmentPack accumulates recently uploaded small segments until they are rewritten as a single object, a
// pack.
type segmentPack struct {
	// segmentInfo describes the merged object that the accumulated segments will form. It is the zero value
	// while there are no segments.
	segmentInfo
	encodedSegments [][]byte
	sizeBytes       int
	// uploadedSegments lists the small segments that this process has uploaded, and will delete after merging
	// them into one object. It excludes segments uploaded by an earlier archiver process, which may still be
	// running and need them.
	uploadedSegments []segmentInfo
}

func (p segmentPack) withSegment(s segmentInfo, encoded []byte) segmentPack {
	p.segmentInfo = p.mergeWithNext(s)
	p.encodedSegments = append(p.encodedSegments, encoded)
	p.sizeBytes += len(encoded)
	return p
}

// activeGeneration is the state of the generation (a base snapshot and the changes after it) that the
// archiver is writing. It is shared with the pruning goroutine, and guarded by Archiver.mu.
type activeGeneration struct {
	// dir is the generation's directory in the archive. It is empty until the first object has been uploaded.
	dir                    generationDir
	writtenPacks           []segmentInfo
	archivedDurationMillis int64
	// hasMissingPack is true if one of the uploaded objects in writtenPacks no longer exists at the
	// destination.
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

// endGeneration clears a.activeGeneration, the state of the current base snapshot and its changes. It reports
// whether any of their uploaded objects had gone missing from the destination.
func (a *Archiver) endGeneration() (lost bool) {
	a.updateGeneration(func(r *activeGeneration) {
		lost = r.hasMissingPack
		*r = activeGeneration{}
	})
	return lost
}

// appendCheckpointIfDue starts a new segment's records with a checkpoint, if one is due. A checkpoint lists
// the positions of all keyspaces, so that a search can start at this segment.
func (a *Archiver) appendCheckpointIfDue(records []byte, at time.Time) ([]byte, error) {
	a.openSegment.hasCheckpoint = false
	isDue := a.pendingPack.id == 0 &&
		a.bytesSinceCheckpoint >= checkpointIntervalBytesPerKeyspace*a.feedCursor.KeyspaceCount()
	if !a.openSegment.startsBaseSnapshot && !isDue {
		return records, nil
	}
	checkpoint := a.feedCursor.EncodePositionsAsResponse()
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
	for a.openSegment.id == 0 || a.openSegment.id == formatUpgradeMarkerID {
		a.openSegment.id = rand.Uint64()
	}
	encoded, err := encodeSegment(a.buildSegmentHeader(), a.bufferedRecords, a.config.AgeRecipients)
	if err != nil {
		return err
	}
	s := a.openSegment
	p := a.pendingPack.withSegment(a.openSegment, encoded)
	if s.startsBaseSnapshot || s.completesBaseSnapshot || len(a.bufferedRecords) >= segmentFlushThresholdBytes ||
		len(encoded) >= largeSegmentBytes || len(p.encodedSegments) >= a.segmentsPerPack || p.sizeBytes >= packFlushThresholdBytes {
		err = a.uploadPack(ctx, p)
	} else {
		s.dir = a.currentGeneration().dir.unmergedSegmentsDir(p.parentID)
		if err = a.uploadObject(ctx, s, encoded); err == nil {
			a.pendingPack = p
			a.pendingPack.uploadedSegments = append(p.uploadedSegments, s)
		}
	}
	if err != nil {
		return err
	}
	a.updateBytesSinceCheckpoint(s, len(encoded))
	a.updateGeneration(func(r *activeGeneration) { r.archivedDurationMillis = a.ArchivedDurationMillis })
	if s.completesBaseSnapshot {
		a.config.Logger.Info("base snapshot complete", "keyspaces", a.feedCursor.KeyspaceCount(), "bytes", a.BaseSnapshotBytes)
	}
	if s.startsBaseSnapshot || s.completesBaseSnapshot {
		select {
		case a.pruneRequestCh <- struct{}{}:
		default:
		}
	}
	a.openSegment = segmentInfo{parentID: s.id}
	a.bufferedRecords = a.bufferedRecords[:0]
	a.changedKeyspaces = map[uint32]bool{}
	a.publishStatus()
	return nil
}

func (a *Archiver) updateBytesSinceCheckpoint(s segmentInfo, bytes int) {
	if a.bytesSinceCheckpoint += bytes; s.hasCheckpoint || s.startsBaseSnapshot {
		a.bytesSinceCheckpoint = 0
	}
}

// flushPack merges the recently uploaded small segments, if there are any, and uploads them as one object (a
// pack). The individual segments are then queued for deletion.
func (a *Archiver) flushPack(ctx context.Context) error {
	if a.pendingPack.id == 0 {
		return nil
	}
	return a.uploadPack(ctx, a.pendingPack)
}

func (a *Archiver) uploadPack(ctx context.Context, p segmentPack) error {
	dir := a.currentGeneration().dir
	if p.startsBaseSnapshot {
		dir = newGenerationDir(a.ArchivedDurationMillis, p.segmentInfo)
	}
	p.dir = dir.packsDir()
	if err := a.uploadObject(ctx, p.segmentInfo, p.encodedSegments...); err != nil {
		return err
	}
	a.updateGeneration(func(r *activeGeneration) {
		r.dir = dir
		r.writtenPacks = append(r.writtenPacks, p.segmentInfo)
	})
	if a.pendingPack = (segmentPack{}); len(p.uploadedSegments) > 0 {
		select {
		case a.segmentsToDeleteCh <- p.uploadedSegments:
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
		h.KeyspacePositions = append(h.KeyspacePositions, storedFeedPosition{
			KeyspaceOriginalID: p.Origin, KeyspaceID: p.Id, Revision: p.Revision, SubRevision: p.Sub,
			FirstChangeChecksum: p.Sum, BaseSnapshotInProgress: p.Copying, BaseSnapshotComplete: k.HasReceivedAllKeys,
		})
	}
	if !h.ListsOnlyChangedKeyspaces {
		for _, k := range a.feedCursor.Keyspaces() {
			add(k)
		}
		return h
	}
	for _, origin := range slices.Sorted(maps.Keys(a.changedKeyspaces)) {
		if k := a.feedCursor.KeyspaceByOriginalID(origin); k != nil {
			add(k)
		} else {
			h.DeletedKeyspaceIDs = append(h.DeletedKeyspaceIDs, origin)
		}
	}
	return h
}

// recipientsFingerprint returns a short hash of the age recipients (the public encryption keys), or "" if
// encryption is disabled.
func (a *Archiver) recipientsFingerprint() string {
	if len(a.config.AgeRecipients) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, a.config.AgeRecipients))
	return hex.EncodeToString(sum[:8])
}
