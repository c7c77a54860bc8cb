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

// A change archive NAME has one directory per generation. A generation is a base snapshot plus the changes
// until the next base snapshot starts.
//
//	NAME/changes-2/head.json                     an archiveHead
//	NAME/changes-2/GENERATION/OBJECT             a pack, or a large segment
//	NAME/changes-2/GENERATION/recent/ID/OBJECT   a small segment that follows the pack ID
//	NAME/changes/OBJECT                          a format 1 segment, see legacy_format.go
//
//	GENERATION   ARCHIVED-20260102T150405.000Z-ID
//	OBJECT       20260102T150405.000Z-9000ms-ID-PARENT[-full][-whole][-checkpoint][-break].changes
//
// The suffix -full marks the start of a base snapshot, and -whole its completion.
//
// The archiver uploads each small segment immediately, and later replaces up to segmentsPerPack of them with
// a pack. A restore therefore needs few requests, and no directory in use accumulates many deleted objects.
// That matters because some object stores truncate a listing that contains many delete markers.
//
// Only the head is ever overwritten. Every other object names its parent, so a delayed upload or a second
// archiver merely creates a branch.
const (
	archiveDirName        = "changes-2"
	recentSegmentsDirName = "recent"
	archiveHeadFileName   = "head.json"
	objectNameTimeFormat  = "20060102T150405.000Z"
)

// segmentInfo is the parsed name of an archive object. It describes either a single segment, or all segments
// of a pack as if they were one.
type segmentInfo struct {
	// dir is the object's directory, relative to the archive.
	dir string
	// firstRecordAt and lastRecordAt are the times at which the archiver received the first and the last
	// record.
	firstRecordAt, lastRecordAt time.Time
	// parentID is the ID of the preceding segment, or zero if there is none. A pack has the ID of its last
	// segment.
	id, parentID uint64
	// startsBaseSnapshot reports that a base snapshot starts here, so that no earlier segment is needed.
	// completesBaseSnapshot reports that the base snapshot is completed here.
	startsBaseSnapshot, completesBaseSnapshot bool
	// hasCheckpoint reports that the first record is a checkpoint. hasGapOrKeyspaceDeletion reports that a keyspace is
	// deleted or has a gap here, which is the only way for the revision under a keyspace name to decrease.
	hasCheckpoint, hasGapOrKeyspaceDeletion bool
	// prefetchedContent holds the object's contents if prefetchRecentSegments has downloaded them.
	prefetchedContent string
}

// mergeWithNext returns the description of a pack that consists of s followed by next. s may be the zero value.
func (s segmentInfo) mergeWithNext(next segmentInfo) segmentInfo {
	if s.id == 0 {
		return next
	}
	s.lastRecordAt, s.id, s.completesBaseSnapshot, s.hasGapOrKeyspaceDeletion = next.lastRecordAt, next.id, s.completesBaseSnapshot || next.completesBaseSnapshot, s.hasGapOrKeyspaceDeletion || next.hasGapOrKeyspaceDeletion
	return s
}

func (s segmentInfo) fileName() string {
	flag := func(set bool, name string) string {
		if set {
			return "-" + name
		}
		return ""
	}
	return fmt.Sprintf("%s-%dms-%016x-%016x%s%s%s%s.changes", s.firstRecordAt.UTC().Format(objectNameTimeFormat), s.lastRecordAt.UnixMilli()-s.firstRecordAt.UnixMilli(), s.id, s.parentID,
		flag(s.startsBaseSnapshot, "full"), flag(s.completesBaseSnapshot, "whole"), flag(s.hasCheckpoint, "checkpoint"), flag(s.hasGapOrKeyspaceDeletion, "break"))
}

// objectName returns the segment's full name at the destination, within the named archive.
func (s segmentInfo) objectName(name string) string { return path.Join(name, s.dir, s.fileName()) }

// isUnpacked reports whether the object is a small segment that a pack will replace.
func (s segmentInfo) isUnpacked() bool { return path.Base(path.Dir(s.dir)) == recentSegmentsDirName }

var segmentFileNamePattern = regexp.MustCompile(`^([0-9T.]+Z)-([0-9]{1,15})ms-([0-9a-f]{16})-([0-9a-f]{16})(-full)?(-whole)?(-checkpoint)?(-break)?\.changes$`)

// parseSegmentFileName parses an object's file name. It returns false if the name is not that of a segment or pack.
func parseSegmentFileName(file string) (s segmentInfo, ok bool) {
	m := segmentFileNamePattern.FindStringSubmatch(file)
	if m == nil {
		return s, false
	}
	var errs [4]error
	var millis int64
	s.firstRecordAt, errs[0] = time.Parse(objectNameTimeFormat, m[1])
	millis, errs[1] = strconv.ParseInt(m[2], 10, 64)
	s.id, errs[2] = strconv.ParseUint(m[3], 16, 64)
	s.parentID, errs[3] = strconv.ParseUint(m[4], 16, 64)
	s.lastRecordAt = time.UnixMilli(s.firstRecordAt.UnixMilli() + millis).UTC()
	s.startsBaseSnapshot, s.completesBaseSnapshot, s.hasCheckpoint, s.hasGapOrKeyspaceDeletion = m[5] != "", m[6] != "", m[7] != "", m[8] != ""
	return s, errors.Join(errs[:]...) == nil && s.id != 0 && s.fileName() == file
}

// generationDir is the name of a generation's directory. The name starts with
// archiverProgress.TotalCoveredMillis at the generation's first segment, so names sort by age even if the
// wall clock has jumped.
type generationDir string

// generationSortKeyDigits is the width of the numeric prefix of a generationDir.
const generationSortKeyDigits = 14

var generationDirPattern = regexp.MustCompile(`^[0-9]{14}-[0-9T.]+Z-[0-9a-f]{16}$`)

func newGenerationDir(archivedMillis int64, first segmentInfo) generationDir {
	return generationDir(fmt.Sprintf("%0*d-%s-%016x", generationSortKeyDigits, archivedMillis, first.firstRecordAt.UTC().Format(objectNameTimeFormat), first.id))
}

func (d generationDir) isValid() bool { return generationDirPattern.MatchString(string(d)) }

// sortKey returns the numeric prefix of the name, or "" for the zero value.
func (d generationDir) sortKey() string {
	key, _, _ := strings.Cut(string(d), "-")
	return key
}

func (d generationDir) coveredMillisAtStart() int64 {
	millis, _ := strconv.ParseInt(d.sortKey(), 10, 64) // isValid has verified that the key is numeric
	return millis
}

// packsDir returns the directory of the generation's packs, relative to the archive.
func (d generationDir) packsDir() string { return path.Join(archiveDirName, string(d)) }

// recentSegmentsDir returns the directory of the segments that follow the given pack, relative to the archive.
func (d generationDir) recentSegmentsDir(pack uint64) string {
	return path.Join(d.packsDir(), recentSegmentsDirName, fmt.Sprintf("%016x", pack))
}
