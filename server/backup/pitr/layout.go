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

// A change archive NAME has one directory per generation. A generation is a base snapshot (a full copy of all
// keys) plus the changes until the next base snapshot starts. A segment holds a few seconds of changes, and a
// pack is several consecutive segments in one object.
//
//	NAME/changes-2/head.json                     an archiveHead
//	NAME/changes-2/GENERATION/OBJECT             a pack, or a large segment
//	NAME/changes-2/GENERATION/recent/ID/OBJECT   a small segment that follows the pack ID
//	NAME/changes/OBJECT                          a format 1 segment, see legacy_format.go
//
//	GENERATION   ARCHIVED-20260102T150405.000Z-ID
//	OBJECT       20260102T150405.000Z-9000ms-ID-PARENT[-full][-whole][-checkpoint][-break].changes
//
// ARCHIVED is archiverProgress.ArchivedDurationMillis. The suffix -full marks the start of a base snapshot, and
// -whole its completion. For -checkpoint and -break, see segmentInfo.hasCheckpoint and
// hasGapOrKeyspaceDeletion.
//
// The archiver uploads each small segment immediately, and later replaces up to segmentsPerPack of them with
// a pack. A restore therefore needs few requests, and no directory in use accumulates many deleted objects.
// That matters because some object stores truncate a listing that contains many delete markers.
//
// Only head.json is ever overwritten. Every other object names its predecessor (PARENT), so a delayed upload
// or a second archiver merely creates a branch in the chain of objects.
const (
	archiveDirName          = "changes-2"
	unmergedSegmentsDirName = "recent"
	archiveHeadFileName     = "head.json"
	objectNameTimeFormat    = "20060102T150405.000Z"
)

// segmentInfo is the parsed name of an archive object. The object is either a single segment or a pack
// (several consecutive segments), which is described as if it were one long segment.
type segmentInfo struct {
	// dir is the object's directory, relative to the archive.
	dir string
	// firstRecordAt and lastRecordAt are the times at which the archiver received the segment's first and
	// last change feed response.
	firstRecordAt, lastRecordAt time.Time
	// id is the segment's random ID; an object with several segments has the ID of its last one. parentID is
	// the ID of the preceding segment, or zero if there is none.
	id, parentID uint64
	// startsBaseSnapshot is true if a base snapshot starts in this segment, so that a restore needs no
	// earlier segment. completesBaseSnapshot is true if a base snapshot ends in this segment.
	startsBaseSnapshot, completesBaseSnapshot bool
	// hasCheckpoint is true if the segment's first record lists the change feed positions of all keyspaces,
	// so that a search can start at this segment.
	//
	// hasGapOrKeyspaceDeletion is true if the segment records lost changes or the deletion of a keyspace. In
	// all other segments, revisions never decrease.
	hasCheckpoint, hasGapOrKeyspaceDeletion bool
	// prefetchedContent holds the object's contents if prefetchUnmergedSegments has downloaded them.
	prefetchedContent string
}

// mergeWithNext returns the description of one object that contains s followed by next. If s is the zero
// value, it returns next.
func (s segmentInfo) mergeWithNext(next segmentInfo) segmentInfo {
	if s.id == 0 {
		return next
	}
	s.lastRecordAt = next.lastRecordAt
	s.id = next.id
	s.completesBaseSnapshot = s.completesBaseSnapshot ||
		next.completesBaseSnapshot
	s.hasGapOrKeyspaceDeletion = s.hasGapOrKeyspaceDeletion || next.hasGapOrKeyspaceDeletion
	return s
}

func (s segmentInfo) fileName() string {
	flag := func(set bool, name string) string {
		if set {
			return "-" + name
		}
		return ""
	}
	return fmt.Sprintf("%s-%dms-%016x-%016x%s%s%s%s.changes", s.firstRecordAt.UTC().Format(objectNameTimeFormat),
		s.lastRecordAt.UnixMilli()-s.firstRecordAt.UnixMilli(), s.id, s.parentID,
		flag(s.startsBaseSnapshot, "full"), flag(s.completesBaseSnapshot, "whole"),
		flag(s.hasCheckpoint, "checkpoint"), flag(s.hasGapOrKeyspaceDeletion, "break"))
}

// objectName returns the segment's full name at the destination, within the named archive.
func (s segmentInfo) objectName(name string) string { return path.Join(name, s.dir, s.fileName()) }

// isUnmergedSegment reports whether the object is a small, individually uploaded segment, which the archiver will
// later merge with others into a pack.
func (s segmentInfo) isUnmergedSegment() bool {
	return path.Base(path.Dir(s.dir)) == unmergedSegmentsDirName
}

var segmentFileNamePattern = regexp.MustCompile(
	`^([0-9T.]+Z)-([0-9]{1,15})ms-([0-9a-f]{16})-([0-9a-f]{16})(-full)?(-whole)?(-checkpoint)?(-break)?\.changes$`)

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
	s.startsBaseSnapshot = m[5] != ""
	s.completesBaseSnapshot = m[6] != ""
	s.hasCheckpoint = m[7] != ""
	s.hasGapOrKeyspaceDeletion = m[8] != ""
	return s, errors.Join(errs[:]...) == nil && s.id != 0 && s.fileName() == file
}

// generationDir is the name of the directory that holds one generation (a base snapshot and the changes after
// it). The name starts with the archiver's total running time (archiverProgress.ArchivedDurationMillis) at
// the start of the generation. Names therefore sort by age even if the wall clock has jumped.
type generationDir string

// generationSortKeyDigits is the length of the zero-padded number that starts a generation's directory name,
// so that the names sort chronologically.
const generationSortKeyDigits = 14

var generationDirPattern = regexp.MustCompile(`^[0-9]{14}-[0-9T.]+Z-[0-9a-f]{16}$`)

func newGenerationDir(archivedMillis int64, first segmentInfo) generationDir {
	return generationDir(fmt.Sprintf("%0*d-%s-%016x", generationSortKeyDigits, archivedMillis,
		first.firstRecordAt.UTC().Format(objectNameTimeFormat), first.id))
}

func (d generationDir) isValid() bool { return generationDirPattern.MatchString(string(d)) }

// sortKey returns the numeric prefix of the directory name, or "" if the name is empty.
func (d generationDir) sortKey() string {
	key, _, _ := strings.Cut(string(d), "-")
	return key
}

func (d generationDir) archivedDurationAtStartMillis() int64 {
	millis, _ := strconv.ParseInt(d.sortKey(), 10, 64) // isValid has verified that the key is numeric
	return millis
}

// packsDir returns the directory that holds the generation's merged segments. The path is relative to the
// archive's root.
func (d generationDir) packsDir() string { return path.Join(archiveDirName, string(d)) }

// unmergedSegmentsDir returns the directory for the small segments that were uploaded after the object with
// the given ID and are still waiting to be merged. The path is relative to the archive's root.
func (d generationDir) unmergedSegmentsDir(pack uint64) string {
	return path.Join(d.packsDir(), unmergedSegmentsDirName, fmt.Sprintf("%016x", pack))
}
