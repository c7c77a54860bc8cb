package pitr

import (
	"bytes"
	"context"
	"math"
	"path"
	"strings"
	"time"
)

// legacyFormatDirName holds the segments of format 1, which has a single directory and neither packs nor checkpoints.
// Restores read it together with format 2. The archiver continues a format 1 archive in format 2, and prunes
// the old segments.
const legacyFormatDirName = "changes"

// legacyReaderFenceID is the ID of a fence: a format 2 object that follows the last format 1 segment. Versions that
// support only format 1 fail when they read the fence. Without it, they would silently restore that segment
// as the latest point.
const legacyReaderFenceID = math.MaxUint64

// legacyArchiveSummary summarizes the format 1 directory, which can hold millions of objects.
type legacyArchiveSummary struct {
	// newestSegment is the newest segment whose time is not in the future, or the zero value.
	newestSegment segmentInfo
	// hasFutureSegments reports whether any segment has a time in the future.
	hasFutureSegments bool
	// newestFenceSegment is the newest object with legacyReaderFenceID, or the zero value.
	newestFenceSegment segmentInfo
	// baseSnapshotBoundaries lists the segments that start or complete a base snapshot, oldest first.
	baseSnapshotBoundaries []segmentInfo
}

func (a Archive) summarizeLegacySegments(ctx context.Context, now time.Time) (f legacyArchiveSummary, err error) {
	horizon, newest := now.Add(maxClockSkew).UTC().Format(objectNameTimeFormat), ""
	err = a.Store.List(ctx, path.Join(a.Name, legacyFormatDirName), "", func(file string, _ bool) error {
		if file < newest && !strings.HasSuffix(file, "-full.changes") && !strings.HasSuffix(file, "-whole.changes") {
			return nil // parsing every name would take most of the time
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

// writeLegacyReaderFence writes an object with legacyReaderFenceID after the newest format 1 segment, unless
// that object already exists.
func (a Archive) writeLegacyReaderFence(ctx context.Context, f legacyArchiveSummary) error {
	if f.newestSegment.id == 0 || f.newestFenceSegment.parentID == f.newestSegment.id {
		return nil
	}
	at := f.newestSegment.lastRecordAt.Add(time.Millisecond)
	fence, b := segmentInfo{dir: legacyFormatDirName, firstRecordAt: at, lastRecordAt: at, id: legacyReaderFenceID, parentID: f.newestSegment.id, startsBaseSnapshot: true}, encodeObject(make([]byte, 4)) // padding: older versions check the length before the format
	return a.Store.Put(ctx, fence.objectName(a.Name), bytes.NewReader(b), int64(len(b)))
}
