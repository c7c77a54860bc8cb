package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// resumeFromArchive restores the archiver's state from the newest segment in the archive, if there is one. It
// reads nothing older than the newest base snapshot.
func (a *Archiver) resumeFromArchive(ctx context.Context) error {
	if err := a.archive.Store.CheckAccess(ctx, true); err != nil {
		return err
	}
	legacy, err := a.archive.summarizeLegacySegments(ctx, a.now())
	if err != nil {
		return err
	}
	dirs, head, err := a.archive.listGenerations(ctx, "")
	if err != nil {
		return err
	}
	if err := a.archive.writeFormatUpgradeMarker(ctx, legacy); err != nil {
		return err
	}
	a.openSegment = segmentInfo{startsBaseSnapshot: true}
	for _, d := range slices.Backward(dirs) {
		all, err := a.archive.listSegmentsInDir(ctx, d.packsDir())
		if err == nil {
			all, err = a.archive.appendUnmergedSegments(ctx, d, all, parentSegmentIDs(all), true)
		}
		if err != nil {
			return err
		}
		if len(all) > 0 || d == head.NewestGeneration { // an empty directory is left by a failed first upload, and is skipped
			return a.resumeGeneration(ctx, d, all)
		}
	}
	if legacy.newestSegment.id == 0 {
		return nil
	}
	_, err = a.resumeFromSegmentHeaders(ctx, []segmentInfo{legacy.newestSegment})
	a.BaseSnapshotStartedAt = time.Time{} // force a new base snapshot, because segments in the new format 2 must start with one
	// The last segment may already have a successor with a future timestamp. Start a new chain, because a restore
	// follows only one successor.
	if legacy.hasFutureSegments {
		a.openSegment.parentID = 0
	}
	return err
}

// resumeGeneration makes the archiver continue an existing generation (a base snapshot and the changes after
// it), given its directory and its objects.
func (a *Archiver) resumeGeneration(ctx context.Context, d generationDir, all []segmentInfo) error {
	// Set this first, so that the next directory name sorts after d even if d turns out to be unreadable.
	a.ArchivedDurationMillis = d.archivedDurationAtStartMillis()
	generations := buildGenerations(all)
	if len(generations) == 0 {
		a.recordGap("the base snapshot is missing")
		return nil
	}
	r := generations[0]
	starts := r.scanStartIndexes()
	if resumed, err := a.resumeFromSegmentHeaders(ctx, r.segments[starts[len(starts)-1]:]); !resumed {
		return err
	}
	a.updateGeneration(func(active *activeGeneration) {
		*active = activeGeneration{
			dir: d, writtenPacks: slices.DeleteFunc(slices.Clone(r.segments), segmentInfo.isUnmergedSegment),
			archivedDurationMillis: a.ArchivedDurationMillis,
			// If a segment is newer than the end of the unbroken chain, an object in between is missing.
			hasMissingPack: newestSegment(all).lastRecordAt.After(r.endTime()),
		}
	})
	// Merge the small segments into one object of our own now. The archiver process that uploaded them may
	// still be running, and could delete them at any time.
	return a.flushPack(ctx)
}

// resumeFromSegmentHeaders restores the archiver's position in the change feed from the segment headers in
// the given objects. The first header must list all keyspaces, because later headers may list only those that
// changed. If an object is corrupt or has a newer format, it records a gap in the archive and returns false.
func (a *Archiver) resumeFromSegmentHeaders(ctx context.Context, objects []segmentInfo) (resumed bool, err error) {
	positions := map[uint32]storedFeedPosition{}
	var last *storedSegment
	var recent segmentPack
	firstRecent := len(objects)
	for firstRecent > 0 && objects[firstRecent-1].isUnmergedSegment() {
		firstRecent--
	}
	a.bytesSinceCheckpoint = 0
	err = a.archive.forEachSegment(ctx, objects, func(s *storedSegment) error {
		if !s.ListsOnlyChangedKeyspaces {
			clear(positions)
		}
		for _, p := range s.KeyspacePositions {
			positions[p.KeyspaceOriginalID] = p
		}
		for _, origin := range s.DeletedKeyspaceIDs {
			delete(positions, origin)
		}
		if firstRecent < len(objects) && !s.info.firstRecordAt.Before(objects[firstRecent].firstRecordAt) {
			recent = recent.withSegment(s.info, s.encodedSegment)
		}
		a.updateBytesSinceCheckpoint(s.info, len(s.encodedSegment))
		last = s
		return nil
	})
	if reason := failure.ReasonOf(err); reason == failure.Corrupt || reason == failure.NewerFormat {
		a.lastRecordAt = objects[len(objects)-1].lastRecordAt
		a.recordGap("the most recently archived segments cannot be read", "error", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	a.archiverProgress = last.archiverProgress
	a.lastRecordAt = last.info.lastRecordAt
	a.openSegment = segmentInfo{parentID: last.info.id}
	a.pendingPack = recent
	a.feedCursor = changefeed.Cursor{ClusterID: last.ClusterID}
	for _, p := range positions {
		a.feedCursor.ResumeKeyspace(&metastorepb.ChangesPosition{
			Origin: p.KeyspaceOriginalID, Id: p.KeyspaceID, Revision: p.Revision, Sub: p.SubRevision,
			Sum: p.FirstChangeChecksum, Copying: p.BaseSnapshotInProgress,
		}, p.BaseSnapshotComplete)
	}
	// The encryption key has changed: force a base snapshot, so that restoring newer data does not need the old key.
	if last.RecipientsFingerprint != a.recipientsFingerprint() {
		a.BaseSnapshotStartedAt = time.Time{}
	}
	a.publishStatus()
	a.config.Logger.Info("resuming after the last segment", "segment", last.FileName)
	return true, nil
}
