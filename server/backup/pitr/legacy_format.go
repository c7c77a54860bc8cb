package pitr

import (
	"bytes"
	"context"
	"math"
	"path"
	"strings"
	"time"
)

// legacyDir holds the segments of format 1, which has a single directory and neither packs nor checkpoints.
// Restores read it together with format 2. The archiver continues a format 1 archive in format 2, and prunes
// the old segments.
const legacyDir = "changes"

// fenceID is the ID of a fence: a format 2 object that follows the last format 1 segment. Versions that
// support only format 1 fail when they read the fence. Without it, they would silently restore that segment
// as the latest point.
const fenceID = math.MaxUint64

// legacySummary summarizes the format 1 directory, which can hold millions of objects.
type legacySummary struct {
	// newest is the newest segment whose time is not in the future, or the zero value.
	newest segment
	// hasFuture reports whether any segment has a time in the future.
	hasFuture bool
	// newestFenceSegment is the newest object with legacyReaderFenceID, or the zero value.
	fence segment
	// baseBoundaries lists the segments that start or complete a base snapshot, oldest first.
	baseBoundaries []segment
}

func (a Archive) scanLegacy(ctx context.Context, now time.Time) (f legacySummary, err error) {
	horizon, newest := now.Add(maxClockSkew).UTC().Format(nameTimeFormat), ""
	err = a.Store.List(ctx, path.Join(a.Name, legacyDir), "", func(file string, _ bool) error {
		if file < newest && !strings.HasSuffix(file, "-full.changes") && !strings.HasSuffix(file, "-whole.changes") {
			return nil // parsing every name would take most of the time
		}
		s, ok := parseSegment(file)
		s.dir = legacyDir
		switch {
		case !ok:
			return nil
		case s.id == fenceID:
			if s.first.After(f.fence.first) {
				f.fence = s
			}
			return nil
		case file > horizon:
			f.hasFuture = true
		case file > newest:
			f.newest, newest = s, file
		}
		if s.startsBase || s.completesBase {
			f.baseBoundaries = append(f.baseBoundaries, s)
		}
		return nil
	})
	sortSegments(f.baseBoundaries)
	return f, err
}

func (f legacySummary) isEmpty() bool { return f.newest.id == 0 && f.fence.id == 0 && !f.hasFuture }

// eachBase calls fn for each complete base snapshot, oldest first.
func (f legacySummary) eachBase(fn func(start, completedAt time.Time)) {
	var start time.Time
	for _, s := range f.baseBoundaries {
		if s.startsBase {
			start = s.first
		}
		if s.completesBase && !start.IsZero() {
			fn(start, s.last)
		}
	}
}

// writeLegacyReaderFence writes an object with legacyReaderFenceID after the newest format 1 segment, unless
// that object already exists.
func (a Archive) writeFence(ctx context.Context, f legacySummary) error {
	if f.newest.id == 0 || f.fence.parent == f.newest.id {
		return nil
	}
	at := f.newest.last.Add(time.Millisecond)
	fence, b := segment{dir: legacyDir, first: at, last: at, id: fenceID, parent: f.newest.id, startsBase: true}, encodeObject(make([]byte, 4)) // padding: older versions check the length before the format
	return a.Store.Put(ctx, fence.objectName(a.Name), bytes.NewReader(b), int64(len(b)))
}
