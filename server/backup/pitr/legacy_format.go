package pitr

import (
	"bytes"
	"context"
	"math"
	"path"
	"strings"
	"time"
)

// legacyFormatDirName is the directory that holds segments in the old archive format 1. That format stores
// every segment as a separate object in this one directory, and has no checkpoints. Restores can read both
// formats. The archiver writes only format 2, and deletes format 1 segments when they expire.
const legacyFormatDirName = "changes"

// formatUpgradeMarkerID is the segment ID of a dummy object that marks an archive's upgrade from format 1 to
// format 2. The marker is stored after the last format 1 segment, and makes MetaStore versions that support
// only format 1 fail with an error. Without it, those versions would miss the newer changes and silently
// restore stale data.
const formatUpgradeMarkerID = math.MaxUint64

// legacyArchiveSummary summarizes the part of an archive that is in the old format 1. That directory can hold
// millions of objects, so the full listing is not kept in memory.
type legacyArchiveSummary struct {
	// newestSegment is the newest segment, ignoring any with a future timestamp from a wrong clock. It is the
	// zero value if there is none.
	newestSegment segmentInfo
	// hasFutureSegments is true if any segment has a future timestamp, which indicates a wrong clock.
	hasFutureSegments bool
	// newestFormatUpgradeMarker is the newest of the dummy objects that make older MetaStore versions reject
	// the archive (see formatUpgradeMarkerID). It is the zero value if there is none.
	newestFormatUpgradeMarker segmentInfo
	// baseSnapshotBoundaries lists the segments that start or complete a base snapshot, oldest first.
	baseSnapshotBoundaries []segmentInfo
}

func (a Archive) summarizeLegacySegments(ctx context.Context, now time.Time) (f legacyArchiveSummary, err error) {
	horizon := now.Add(maxClockSkew).UTC().Format(objectNameTimeFormat)
	newest := ""
	err = a.Store.List(ctx, path.Join(a.Name, legacyFormatDirName), "", func(file string, _ bool) error {
		if file < newest && !strings.HasSuffix(file, "-full.changes") && !strings.HasSuffix(file, "-whole.changes") {
			return nil // skip older file names without parsing them, because parsing millions of names is slow
		}
		s, ok := parseSegmentFileName(file)
		s.dir = legacyFormatDirName
		switch {
		case !ok:
			return nil
		case s.id == formatUpgradeMarkerID:
			if s.firstRecordAt.After(f.newestFormatUpgradeMarker.firstRecordAt) {
				f.newestFormatUpgradeMarker = s
			}
			return nil
		case file > horizon:
			f.hasFutureSegments = true
		case file > newest:
			f.newestSegment = s
			newest = file
		}
		if s.startsBaseSnapshot || s.completesBaseSnapshot {
			f.baseSnapshotBoundaries = append(f.baseSnapshotBoundaries, s)
		}
		return nil
	})
	sortSegments(f.baseSnapshotBoundaries)
	return f, err
}

func (f legacyArchiveSummary) isEmpty() bool {
	return f.newestSegment.id == 0 && f.newestFormatUpgradeMarker.id == 0 && !f.hasFutureSegments
}

// forEachBaseSnapshot calls fn for each complete base snapshot, oldest first.
func (f legacyArchiveSummary) forEachBaseSnapshot(fn func(start, completedAt time.Time)) {
	var start time.Time
	for _, s := range f.baseSnapshotBoundaries {
		if s.startsBaseSnapshot {
			start = s.firstRecordAt
		}
		if s.completesBaseSnapshot && !start.IsZero() {
			fn(start, s.lastRecordAt)
		}
	}
}

// writeFormatUpgradeMarker writes a dummy object in the new format 2 after the newest format 1 segment,
// unless one is already there. Older MetaStore versions cannot parse the object, so they fail instead of
// restoring stale data.
func (a Archive) writeFormatUpgradeMarker(ctx context.Context, f legacyArchiveSummary) error {
	if f.newestSegment.id == 0 || f.newestFormatUpgradeMarker.parentID == f.newestSegment.id {
		return nil
	}
	at := f.newestSegment.lastRecordAt.Add(time.Millisecond)
	// Add padding, so that older versions report an unsupported format rather than a truncated object.
	fence := segmentInfo{
		dir: legacyFormatDirName, firstRecordAt: at, lastRecordAt: at, id: formatUpgradeMarkerID,
		parentID: f.newestSegment.id, startsBaseSnapshot: true,
	}
	b := encodeObject(make([]byte, 4))
	return a.Store.Put(ctx, fence.objectName(a.Name), bytes.NewReader(b), int64(len(b)))
}
