package pitr

import (
	"bytes"
	"context"
	"math"
	"path"
	"strings"
	"time"
)

// legacyFormatDirName is the directory of an archive's segments in the old format 1, which stores each
// segment as a separate object in this one directory and has no checkpoints. Restores read both formats. The
// archiver continues a format 1 archive in format 2, and deletes the old segments when they expire.
const legacyFormatDirName = "changes"

// legacyReaderFenceID is the ID of the fence, a dummy format 2 object that is stored after the last format 1
// segment. Versions that support only format 1 fail when they read the fence. Without it, they would miss the
// newer changes and silently restore the last format 1 segment as the latest recovery point.
const legacyReaderFenceID = math.MaxUint64

// legacyArchiveSummary summarizes the part of an archive that is in the old format 1. That directory can hold
// millions of objects, so the full listing is not kept in memory.
type legacyArchiveSummary struct {
	// newestSegment is the newest segment whose time is not in the future, or the zero value.
	newestSegment segmentInfo
	// hasFutureSegments reports whether any segment has a time in the future.
	hasFutureSegments bool
	// newestFenceSegment is the newest dummy object that stops older versions from reading the archive (see
	// legacyReaderFenceID), or the zero value.
	newestFenceSegment segmentInfo
	// baseSnapshotBoundaries lists the segments that start or complete a base snapshot, oldest first.
	baseSnapshotBoundaries []segmentInfo
}

func (a Archive) summarizeLegacySegments(ctx context.Context, now time.Time) (f legacyArchiveSummary, err error) {
	horizon, newest := now.Add(maxClockSkew).UTC().Format(objectNameTimeFormat), ""
	err = a.Store.List(ctx, path.Join(a.Name, legacyFormatDirName), "", func(file string, _ bool) error {
		if file < newest && !strings.HasSuffix(file, "-full.changes") && !strings.HasSuffix(file, "-whole.changes") {
			return nil // skip irrelevant names unparsed, because parsing would dominate the run time
		}
		s, ok := parseSegmentFileName(file)
		s.dir = legacyFormatDirName
		switch {
		case !ok:
			return nil
		case s.id == legacyReaderFenceID:
			if s.firstRecordAt.After(f.newestFenceSegment.firstRecordAt) {
				f.newestFenceSegment = s
			}
			return nil
		case file > horizon:
			f.hasFutureSegments = true
		case file > newest:
			f.newestSegment, newest = s, file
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
	return f.newestSegment.id == 0 && f.newestFenceSegment.id == 0 && !f.hasFutureSegments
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

// writeLegacyReaderFence writes a dummy format 2 object after the newest format 1 segment, unless one is
// already there. The object makes older versions fail instead of restoring stale data; see
// legacyReaderFenceID.
func (a Archive) writeLegacyReaderFence(ctx context.Context, f legacyArchiveSummary) error {
	if f.newestSegment.id == 0 || f.newestFenceSegment.parentID == f.newestSegment.id {
		return nil
	}
	at := f.newestSegment.lastRecordAt.Add(time.Millisecond)
	fence, b := segmentInfo{dir: legacyFormatDirName, firstRecordAt: at, lastRecordAt: at, id: legacyReaderFenceID, parentID: f.newestSegment.id, startsBaseSnapshot: true}, encodeObject(make([]byte, 4)) // pad the object: older versions check its length before its format
	return a.Store.Put(ctx, fence.objectName(a.Name), bytes.NewReader(b), int64(len(b)))
}
