package pitr

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// prunesPerRetentionPeriod is how many times the archive is pruned per retention period.
const prunesPerRetentionPeriod = 48

// runPruning deletes expired data from the archive, as well as small segments that have been merged into
// packs, until ctx is canceled.
func (a *Archiver) runPruning(ctx context.Context) {
	interval := time.NewTicker(max(a.config.Retention/prunesPerRetentionPeriod, a.config.FlushInterval))
	defer interval.Stop()
	deletionCheck := time.NewTicker(a.config.FlushInterval)
	defer deletionCheck.Stop()
	for err := a.pruneExpiredGenerations(ctx); ctx.Err() == nil; {
		if err != nil {
			a.config.Logger.Warn("failed to prune the change archive; will retry", "error", err)
		}
		select {
		case replaced := <-a.segmentsToDeleteCh:
			err = a.archive.deleteSegments(ctx, replaced)
		case <-interval.C:
			err = a.pruneExpiredGenerations(ctx)
		case <-a.pruneRequestCh:
			err = a.pruneExpiredGenerations(ctx)
		case <-deletionCheck.C:
			err = a.checkForDeletion(ctx)
		case <-ctx.Done():
		}
	}
}

// checkForDeletion triggers a new base snapshot if the archive was deleted. It reads only the head file, because
// listing the packs or opening one would cost too much for every upload. A missing head file proves nothing, so
// pruning then checks the packs, and writes the file again.
func (a *Archiver) checkForDeletion(ctx context.Context) error {
	if head, err := a.archive.readHeadFile(ctx); err != nil || head != (archiveHeadFile{}) {
		return err
	}
	return a.pruneExpiredGenerations(ctx)
}

// pruneExpiredGenerations deletes the generations (base snapshots and their changes) that contain only
// expired recovery points. A recovery point expires when both of these hold:
//
//   - It is older than the retention period according to the wall clock.
//   - The archiver has run for a full retention period since recording it.
//
// This way, neither a clock jump nor an archiver outage shrinks the recovery window.
func (a *Archiver) pruneExpiredGenerations(ctx context.Context) error {
	active := a.currentGeneration()
	if active.dir == "" {
		return nil
	}
	dirs, head, err := a.archive.listGenerations(ctx, active.dir)
	if err != nil {
		return err
	}
	// Check the packs after reading the head file, or rewriting that file could hide a deletion in between.
	if err := a.checkForMissingPacks(ctx, active); err != nil {
		return err
	}
	base, err := a.oldestNeededGeneration(ctx, dirs, active.archivedDurationMillis)
	if err != nil {
		return err
	}
	from, err := a.pruneLegacySegments(ctx, base >= 0, active.archivedDurationMillis)
	var retained []generationDir
	for i, d := range dirs {
		dropped := false
		if i < base && d != active.dir && err == nil {
			dropped, err = a.pruneGeneration(ctx, d)
		}
		if !dropped {
			retained = append(retained, d)
		}
	}
	if newHead := (archiveHeadFile{segmentFormatVersion, retained[0], active.dir}); newHead != head {
		err = errors.Join(err, a.archive.writeHeadFile(ctx, newHead))
	}
	for i := 0; i < len(retained) && from.IsZero(); i++ {
		var listErr error
		if _, from, listErr = a.archive.baseSnapshotTimes(ctx, retained[i]); listErr != nil {
			return errors.Join(err, listErr)
		}
	}
	a.updateStatus(func(s *ArchiverStatus) { s.OldestRecoveryPointTime = from })
	return err
}

// checkForMissingPacks verifies that all objects uploaded since the latest base snapshot started still exist,
// and triggers a new base snapshot if one is missing. Listings can be incomplete, so an unlisted object
// counts as missing only if opening it also returns NotFound.
func (a *Archiver) checkForMissingPacks(ctx context.Context, active activeGeneration) error {
	packs, err := a.archive.listSegmentsInDir(ctx, active.dir.packsDir())
	if err != nil {
		return err
	}
	listed := make(map[segmentInfo]bool, len(packs))
	for _, p := range packs {
		listed[p] = true
	}
	for _, p := range active.writtenPacks {
		if listed[p] {
			continue
		}
		r, _, err := a.archive.Store.Open(ctx, p.objectName(a.archive.Name))
		if failure.ReasonOf(err) == failure.NotFound {
			a.markPackMissing(active.dir)
			return nil
		}
		if err != nil {
			return err
		}
		_ = r.Close() // the object was only opened, so a close error is harmless
	}
	return nil
}

// baseSnapshotTimes returns the start and completion times of the base snapshot in directory d, or two zero
// times if the snapshot is incomplete. The times are approximate: they are the end times of the objects in
// which the snapshot starts and completes.
func (a Archive) baseSnapshotTimes(ctx context.Context, d generationDir) (start, completedAt time.Time, err error) {
	packs, err := a.listSegmentsInDir(ctx, d.packsDir())
	if generations := buildGenerations(packs); err == nil && len(generations) > 0 && !generations[0].baseSnapshotEndTime().IsZero() {
		return generations[0].segments[0].lastRecordAt, generations[0].baseSnapshotEndTime(), nil
	}
	return start, completedAt, err
}

// oldestNeededGeneration returns the index in dirs of the oldest generation (a base snapshot and its changes)
// that must be retained. That is the newest one whose base snapshot was completed before the retention period
// began. It returns -1 if no base snapshot is that old.
func (a *Archiver) oldestNeededGeneration(ctx context.Context, dirs []generationDir, archivedMillis int64) (int, error) {
	expiredMillis := archivedMillis - a.config.Retention.Milliseconds()
	expired := a.now().Add(-a.config.Retention)
	for i, d := range slices.Backward(dirs) {
		if d.archivedDurationAtStartMillis() > expiredMillis {
			continue
		}
		start, completedAt, err := a.archive.baseSnapshotTimes(ctx, d)
		if err != nil {
			return -1, err
		}
		if !completedAt.IsZero() && !completedAt.After(expired) &&
			d.archivedDurationAtStartMillis()+completedAt.Sub(start).Milliseconds() <= expiredMillis {
			return i, nil
		}
	}
	return -1, nil
}

// pruneGeneration deletes an expired generation (a base snapshot and its changes), unless a second archiver
// is still appending to it.
func (a *Archiver) pruneGeneration(ctx context.Context, d generationDir) (dropped bool, err error) {
	packs, err := a.archive.listSegmentsInDir(ctx, d.packsDir())
	if err == nil {
		packs, err = a.archive.appendUnmergedSegments(ctx, d, packs, parentSegmentIDs(packs), false)
	}
	if err != nil {
		return false, err
	}
	if len(packs) > 0 {
		last := newestSegment(packs).lastRecordAt
		if age := a.now().Sub(last); age < a.config.Retention && age > -maxClockSkew {
			return false, nil
		}
		a.config.Logger.Info("deleting an expired base snapshot and its changes", "from", packs[0].firstRecordAt,
			"until", last, "keep", a.config.Retention.String())
	}
	err = a.archive.deleteGeneration(ctx, d)
	return err == nil, err
}

// pruneLegacySegments deletes the expired segments that use the old archive format 1. It returns the time of
// the oldest recovery point that remains in that format, or zero if there is none. The superseded argument is
// true if segments in the current format already cover the whole retention period.
func (a *Archiver) pruneLegacySegments(ctx context.Context, superseded bool, archivedMillis int64) (from time.Time, err error) {
	legacy, err := a.archive.summarizeLegacySegments(ctx, a.now())
	if err != nil || legacy.isEmpty() {
		return from, err
	}
	expired := a.now().Add(-a.config.Retention)
	if superseded && !legacy.newestSegment.lastRecordAt.After(expired) {
		a.config.Logger.Info("deleting expired format 1 segments", "until", legacy.newestSegment.lastRecordAt, "keep",
			a.config.Retention.String())
		return from, a.archive.deleteLegacySegments(ctx, legacy, func(segmentInfo) bool { return true })
	}
	if byArchive := legacy.newestSegment.lastRecordAt.Add(
		time.Duration(archivedMillis)*time.Millisecond - a.config.Retention); byArchive.Before(expired) {
		expired = byArchive
	}
	var before time.Time
	legacy.forEachBaseSnapshot(func(start, completedAt time.Time) {
		if !completedAt.After(expired) {
			before = start
			from = completedAt
		} else if from.IsZero() {
			from = completedAt
		}
	})
	if before.IsZero() || !legacy.baseSnapshotBoundaries[0].firstRecordAt.Before(before) {
		return from, nil
	}
	a.config.Logger.Info("deleting expired base snapshots and their changes", "from",
		legacy.baseSnapshotBoundaries[0].firstRecordAt, "until", before, "keep", a.config.Retention.String())
	return from, a.archive.deleteLegacySegments(ctx, legacy, func(s segmentInfo) bool { return s.firstRecordAt.Before(before) })
}

// Delete deletes the change archive, which need not exist. Files that an archiver did not write are kept.
func (a Archive) Delete(ctx context.Context) error {
	legacy, err := a.summarizeLegacySegments(ctx, time.Now())
	if err == nil {
		err = a.deleteLegacySegments(ctx, legacy, func(segmentInfo) bool { return true })
	}
	if err != nil {
		return err
	}
	for { // repeat after deleting head.json, because listings skip any directories older than those that file records
		dirs, head, err := a.listGenerations(ctx, "")
		for i := 0; i < len(dirs) && err == nil; i++ {
			err = a.deleteGeneration(ctx, dirs[i])
		}
		if err != nil || head == (archiveHeadFile{}) {
			return err
		}
		if err := a.Store.Delete(ctx, a.headFilePath()); err != nil {
			return err
		}
		if head, err = a.readHeadFile(ctx); err != nil || head != (archiveHeadFile{}) {
			return err // head.json exists again only if an archiver is still running; stop rather than loop forever
		}
	}
}

// deleteGeneration deletes the objects of a generation.
func (a Archive) deleteGeneration(ctx context.Context, d generationDir) error {
	dirs := []string{d.packsDir()}
	recent := path.Join(d.packsDir(), unmergedSegmentsDirName)
	err := a.Store.List(ctx, path.Join(a.Name, recent), "", func(name string, isDir bool) error {
		if isDir {
			dirs = append(dirs, path.Join(recent, name))
		}
		return nil
	})
	for i := 0; i < len(dirs) && err == nil; i++ {
		// Sorted oldest first, so the base snapshot is deleted before its changes and an interrupted deletion leaves no
		// gap.
		var files []string
		files, err = a.Store.ListBackupFiles(ctx, path.Join(a.Name, dirs[i]))
		for _, file := range files {
			if _, ok := parseObjectOrTempFileName(file); ok && err == nil {
				err = a.Store.Delete(ctx, path.Join(a.Name, dirs[i], file))
			}
		}
	}
	return err
}

// deleteLegacySegments deletes the segments in the old format 1 for which shouldDelete returns true. It first
// deletes the segments that start a base snapshot, and then the rest in no particular order. An interrupted
// deletion therefore cannot leave a base snapshot whose later segments are partly missing.
func (a Archive) deleteLegacySegments(ctx context.Context, legacy legacyArchiveSummary, shouldDelete func(segmentInfo) bool) error {
	if err := a.deleteSegments(ctx, slices.DeleteFunc(slices.Clone(legacy.baseSnapshotBoundaries), func(s segmentInfo) bool {
		return !s.startsBaseSnapshot || !shouldDelete(s)
	})); err != nil {
		return err
	}
	dir := path.Join(a.Name, legacyFormatDirName)
	return a.Store.List(ctx, dir, "", func(file string, isDir bool) error {
		if s, ok := parseObjectOrTempFileName(file); ok && !isDir && shouldDelete(s) {
			return a.Store.Delete(ctx, path.Join(dir, file))
		}
		return nil
	})
}

func (a Archive) deleteSegments(ctx context.Context, objects []segmentInfo) error {
	for _, s := range objects {
		if err := a.Store.Delete(ctx, s.objectName(a.Name)); err != nil {
			return err
		}
	}
	return nil
}

// parseObjectOrTempFileName parses the name of an archive object, or of a temporary file left by an
// interrupted upload. A valid name contains two random segment IDs, so a user's own file cannot match by
// accident.
func parseObjectOrTempFileName(file string) (segmentInfo, bool) {
	complete, _, _ := strings.Cut(file, destination.TempFileInfix)
	return parseSegmentFileName(complete)
}
