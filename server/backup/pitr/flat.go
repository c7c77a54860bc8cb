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
const flatDir = "changes"

// fenceID is the ID of a fence: a format 2 object that follows the last format 1 segment. Versions that
// support only format 1 fail when they read the fence. Without it, they would silently restore that segment
// as the latest point.
const fenceID = math.MaxUint64

// legacySummary summarizes the format 1 directory, which can hold millions of objects.
type flatArchive struct {
	// newest is the newest segment whose time is not in the future, or the zero value.
	newest segment
	// hasFuture reports whether any segment has a time in the future.
	future bool
	// fence is the newest fence, or the zero value.
	fence segment
	// baseBoundaries lists the segments that start or complete a base snapshot, oldest first.
	marks []segment
}

func (a Archive) scanFlat(ctx context.Context, now time.Time) (f flatArchive, err error) {
	horizon, newest := now.Add(wrongClock).UTC().Format(segmentTime), ""
	err = a.Store.List(ctx, path.Join(a.Name, flatDir), "", func(file string, _ bool) error {
		if file < newest && !strings.HasSuffix(file, "-full.changes") && !strings.HasSuffix(file, "-whole.changes") {
			return nil // parsing every name would take most of the time
		}
		s, ok := parseSegment(file)
		s.dir = flatDir
		switch {
		case !ok:
			return nil
		case s.id == fenceID:
			if s.first.After(f.fence.first) {
				f.fence = s
			}
			return nil
		case file > horizon:
			f.future = true
		case file > newest:
			f.newest, newest = s, file
		}
		if s.full || s.whole {
			f.marks = append(f.marks, s)
		}
		return nil
	})
	sortSegments(f.marks)
	return f, err
}

func (f flatArchive) isEmpty() bool { return f.newest.id == 0 && f.fence.id == 0 && !f.future }

// eachBase calls fn for each complete base snapshot, oldest first.
func (f flatArchive) bases(fn func(began, wholeAt time.Time)) {
	var began time.Time
	for _, s := range f.marks {
		if s.full {
			began = s.first
		}
		if s.whole && !began.IsZero() {
			fn(began, s.last)
		}
	}
}

// writeFence writes a fence after the newest format 1 segment, unless the fence already exists.
func (a Archive) fenceFlat(ctx context.Context, f flatArchive) error {
	if f.newest.id == 0 || f.fence.parent == f.newest.id {
		return nil
	}
	at := f.newest.last.Add(time.Millisecond)
	fence, b := segment{dir: flatDir, first: at, last: at, id: fenceID, parent: f.newest.id, full: true}, encodeObject(make([]byte, 4)) // padding: older versions check the length before the format
	return a.Store.Put(ctx, fence.in(a.Name), bytes.NewReader(b), int64(len(b)))
}
