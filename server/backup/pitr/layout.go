package pitr

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The change archive NAME has one directory for each round: a base snapshot and the changes until the
// next one begins.
//
//	NAME/changes-2/head.json                     an archiveHead
//	NAME/changes-2/ROUND/OBJECT                  a pack, or a large segment
//	NAME/changes-2/ROUND/recent/ID/OBJECT        a small segment that follows the pack ID
//	NAME/changes/OBJECT                          a segment of format 1, see flat.go
//
//	ROUND    ARCHIVED-20260102T150405.000Z-ID
//	OBJECT   20260102T150405.000Z-9000ms-ID-PARENT[-full][-whole][-checkpoint][-break].changes
//
// The archiver stores each small segment at once, and later replaces up to packSegments of them by a
// pack. So a restore needs few requests, and no directory that is in use has many deleted objects:
// some object stores end a listing early at their delete markers.
//
// No object but the head is ever replaced. Each names its parent, so an object that arrives late, or
// from a second archiver, only creates a branch.
const (
	archiveDir  = "changes-2"
	recentDir   = "recent"
	headFile    = "head.json"
	segmentTime = "20060102T150405.000Z"
)

// segment describes an object by its name: a single segment, or the segments of a pack as if they
// were one.
type segment struct {
	// dir is the object's directory below NAME.
	dir string
	// first and last are the times of the first and the last record.
	first, last time.Time
	// parent is the ID of the preceding segment, or zero. A pack has the ID of its last segment.
	id, parent uint64
	// full means that a base snapshot begins here, so that no earlier segment is needed. whole means
	// that the base snapshot is complete.
	full, whole bool
	// checkpoint means that the first record is a checkpoint. breaks means that a keyspace is deleted
	// or has a gap here: only then can the revision under a keyspace's name go back.
	checkpoint, breaks bool
	// fetched holds the object if it was downloaded ahead of time, see fetchRecent.
	fetched string
}

// extend returns the description of a pack that has the segment next after those of s, which may be zero.
func (s segment) extend(next segment) segment {
	if s.id == 0 {
		return next
	}
	s.last, s.id, s.whole, s.breaks = next.last, next.id, s.whole || next.whole, s.breaks || next.breaks
	return s
}

func (s segment) file() string {
	flag := func(set bool, name string) string {
		if set {
			return "-" + name
		}
		return ""
	}
	return fmt.Sprintf("%s-%dms-%016x-%016x%s%s%s%s.changes", s.first.UTC().Format(segmentTime), s.last.UnixMilli()-s.first.UnixMilli(), s.id, s.parent,
		flag(s.full, "full"), flag(s.whole, "whole"), flag(s.checkpoint, "checkpoint"), flag(s.breaks, "break"))
}

// in returns the name of the object at the destination.
func (s segment) in(name string) string { return path.Join(name, s.dir, s.file()) }

// isRecent reports whether the segment is still to be replaced by a pack.
func (s segment) isRecent() bool { return path.Base(path.Dir(s.dir)) == recentDir }

var segmentPattern = regexp.MustCompile(`^([0-9T.]+Z)-([0-9]{1,15})ms-([0-9a-f]{16})-([0-9a-f]{16})(-full)?(-whole)?(-checkpoint)?(-break)?\.changes$`)

// parseSegment returns false for any other file.
func parseSegment(file string) (s segment, ok bool) {
	m := segmentPattern.FindStringSubmatch(file)
	if m == nil {
		return s, false
	}
	var errs [4]error
	var millis int64
	s.first, errs[0] = time.Parse(segmentTime, m[1])
	millis, errs[1] = strconv.ParseInt(m[2], 10, 64)
	s.id, errs[2] = strconv.ParseUint(m[3], 16, 64)
	s.parent, errs[3] = strconv.ParseUint(m[4], 16, 64)
	s.last = time.UnixMilli(s.first.UnixMilli() + millis).UTC()
	s.full, s.whole, s.checkpoint, s.breaks = m[5] != "", m[6] != "", m[7] != "", m[8] != ""
	return s, errors.Join(errs[:]...) == nil && s.id != 0 && s.file() == file
}

// roundDir is the name of a round's directory. It begins with progress.ArchivedMillis at the round's
// first segment, so the names sort by age whatever the clock has done.
type roundDir string

const archivedDigits = 14

var roundPattern = regexp.MustCompile(`^[0-9]{14}-[0-9T.]+Z-[0-9a-f]{16}$`)

func newRoundDir(archivedMillis int64, first segment) roundDir {
	return roundDir(fmt.Sprintf("%0*d-%s-%016x", archivedDigits, archivedMillis, first.first.UTC().Format(segmentTime), first.id))
}

func (d roundDir) valid() bool { return roundPattern.MatchString(string(d)) }

// sortKey is a prefix of the name, and empty for the zero value.
func (d roundDir) sortKey() string {
	key, _, _ := strings.Cut(string(d), "-")
	return key
}

func (d roundDir) archivedMillis() int64 {
	millis, _ := strconv.ParseInt(d.sortKey(), 10, 64) // valid has checked the digits
	return millis
}

// packs returns the directory of the round's packs, below NAME.
func (d roundDir) packs() string { return path.Join(archiveDir, string(d)) }

// recent returns the directory of the segments that follow a pack, below NAME.
func (d roundDir) recent(pack uint64) string {
	return path.Join(d.packs(), recentDir, fmt.Sprintf("%016x", pack))
}
