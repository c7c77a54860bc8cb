package pitr

import (
	"bytes"
	"context"
	"math"
	"path"
	"strings"
	"time"
)

// Format 1 of the change archive has all segments in one directory, without packs or checkpoints.
// Restores read it together with format 2. The archiver continues it in format 2, and prunes it.
const flatDir = "changes"

// fenceID marks an object of format 2 that follows the last segment of format 1. Versions that know
// only format 1 fail when they read it. Without it, they would restore that segment as the latest point.
const fenceID = math.MaxUint64

// flatArchive summarizes the directory of format 1, which can hold millions of objects.
type flatArchive struct {
	// newest is the newest segment that does not lie in the future; zero if there is none.
	newest segment
	// future means that some segments do lie in the future.
	future bool
	// fence is the newest fence; zero if there is none.
	fence segment
	// marks are the segments in which a base snapshot begins or is complete, oldest first.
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

// bases calls fn for the complete base snapshots, oldest first.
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

// fenceFlat stores a fence after the newest segment, unless there is one.
func (a Archive) fenceFlat(ctx context.Context, f flatArchive) error {
	if f.newest.id == 0 || f.fence.parent == f.newest.id {
		return nil
	}
	at := f.newest.last.Add(time.Millisecond)
	fence, b := segment{dir: flatDir, first: at, last: at, id: fenceID, parent: f.newest.id, full: true}, encodeObject(make([]byte, 4)) // they check the length first
	return a.Store.Put(ctx, fence.in(a.Name), bytes.NewReader(b), int64(len(b)))
}
