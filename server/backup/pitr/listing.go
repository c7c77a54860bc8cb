package pitr

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// archiveHeadFile is the content of head.json, which records the directories of the archive's oldest and
// newest generation (a base snapshot and the changes after it).
//
// A listing starts at the oldest directory in order to skip deleted ones: some object stores keep listing
// those, and others truncate the listing because of them. The newest directory lets a reader detect a
// truncated listing. The file is only a hint; all generations are found even if it is stale or missing.
type archiveHeadFile struct {
	FormatVersion    int           `json:"format"`
	OldestGeneration generationDir `json:"oldest"`
	NewestGeneration generationDir `json:"newest"`
}

// maxHeadFileBytes limits how much of an archive's head.json is read.
const maxHeadFileBytes = 64 << 10

func (a Archive) headFilePath() string { return path.Join(a.Name, archiveDirName, archiveHeadFileName) }

// readHeadFile reads the archive's head.json. It returns the zero value if the file is missing or invalid.
func (a Archive) readHeadFile(ctx context.Context) (h archiveHeadFile, err error) {
	r, _, err := a.Store.Open(ctx, a.headFilePath())
	if failure.ReasonOf(err) == failure.NotFound {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	b, err := io.ReadAll(io.LimitReader(r, maxHeadFileBytes))
	if err := errors.Join(err, r.Close()); err != nil {
		return h, failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", a.headFilePath(), err))
	}
	if json.Unmarshal(b, &h) != nil || !h.OldestGeneration.isValid() || !h.NewestGeneration.isValid() {
		return archiveHeadFile{}, nil
	}
	if h.FormatVersion > segmentFormatVersion {
		return h, failure.Errorf(failure.NewerFormat,
			"change archive %q has format %d, but this version supports only up to %d; use a newer version", a.Name,
			h.FormatVersion, segmentFormatVersion)
	}
	return h, nil
}

func (a Archive) writeHeadFile(ctx context.Context, h archiveHeadFile) error {
	b, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return a.Store.Put(ctx, a.headFilePath(), bytes.NewReader(b), int64(len(b)))
}

// listGenerations returns the archive's generation directories (one per base snapshot), oldest first. If the
// argument known is not empty, that directory is included even if the object store's listing omits it.
func (a Archive) listGenerations(ctx context.Context, known generationDir) (dirs []generationDir, head archiveHeadFile, err error) {
	if head, err = a.readHeadFile(ctx); err != nil {
		return nil, head, err
	}
	dirs = []generationDir{known, head.NewestGeneration}
	err = a.Store.List(ctx, path.Join(a.Name, archiveDirName), head.OldestGeneration.sortKey(), func(name string, isDir bool) error {
		if isDir {
			dirs = append(dirs, generationDir(name))
		}
		return nil
	})
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(d generationDir) bool { return !d.isValid() }), head, err
}

// listSegmentsInDir returns the objects in one directory of the archive, oldest first.
func (a Archive) listSegmentsInDir(ctx context.Context, dir string) (all []segmentInfo, err error) {
	err = a.Store.List(ctx, path.Join(a.Name, dir), "", func(file string, isDir bool) error {
		if s, ok := parseSegmentFileName(file); ok && !isDir && s.id != formatUpgradeMarkerID {
			s.dir = dir
			all = append(all, s)
		}
		return nil
	})
	sortSegments(all)
	return all, err
}

// sortSegments sorts archive objects by start time. If a segment exists both on its own and as the start of a
// merged object, the merged object sorts last, which makes buildGenerations prefer it.
func sortSegments(all []segmentInfo) {
	slices.SortFunc(all, func(a, b segmentInfo) int {
		return cmp.Or(a.firstRecordAt.Compare(b.firstRecordAt), a.lastRecordAt.Compare(b.lastRecordAt),
			cmp.Compare(b.dir, a.dir), cmp.Compare(a.id, b.id))
	})
}

// parentSegmentIDs returns the set of parent IDs of the given segments, that is, the IDs of all segments that
// have a successor.
func parentSegmentIDs(all []segmentInfo) map[uint64]bool {
	parents := make(map[uint64]bool, len(all))
	for _, s := range all {
		parents[s.parentID] = true
	}
	return parents
}

// unmergedSegmentSearchDepth is how many of the newest generations, and how many of the newest merged objects
// in each, are checked for small segments that have not been merged yet. Normally such segments follow only
// the last merged object. With two archivers running at once, they can also follow an earlier one.
const unmergedSegmentSearchDepth = 3

// appendUnmergedSegments returns the merged objects (packs) in directory d together with the small segments
// that have not been merged yet. The parents argument holds the IDs of the packs that have a successor. The
// live argument is true if an archiver may still be writing to d.
//
// The packs are listed again at the end, because the archiver may have merged segments in the meantime.
func (a Archive) appendUnmergedSegments(
	ctx context.Context, d generationDir, packs []segmentInfo, parents map[uint64]bool, live bool,
) ([]segmentInfo, error) {
	var packsToCheck []uint64
	known := make(map[uint64]bool, len(packs))
	for i, p := range packs {
		known[p.id] = true
		isRecent := live && i >= len(packs)-unmergedSegmentSearchDepth
		if !parents[p.id] || isRecent {
			packsToCheck = append(packsToCheck, p.id)
		}
	}
	var err error
	if live { // also list segments whose predecessor is absent, so that the caller can detect the missing object
		err = a.Store.List(ctx, path.Join(a.Name, d.packsDir(), unmergedSegmentsDirName), "", func(name string, _ bool) error {
			if id, err := strconv.ParseUint(name, 16, 64); err == nil && !known[id] {
				packsToCheck = append(packsToCheck, id)
			}
			return nil
		})
	}
	recent := map[uint64][]segmentInfo{}
	for i := 0; i < len(packsToCheck) && err == nil; i++ {
		recent[packsToCheck[i]], err = a.listSegmentsInDir(ctx, d.unmergedSegmentsDir(packsToCheck[i]))
	}
	if err != nil {
		return nil, err
	}
	if len(recent) == 0 {
		return packs, nil
	}
	if packs, err = a.listSegmentsInDir(ctx, d.packsDir()); err != nil {
		return nil, err
	}
	for _, p := range packs {
		if replaced := recent[p.parentID]; len(replaced) > 0 && !replaced[len(replaced)-1].lastRecordAt.After(p.lastRecordAt) {
			delete(recent, p.parentID)
		}
	}
	for _, segments := range recent {
		packs = append(packs, segments...)
	}
	sortSegments(packs)
	return packs, nil
}

// errNewestGenerationMissing indicates that the listed segments may not include the newest ones.
var errNewestGenerationMissing = errors.New("its newest generation is missing")

// listSegments returns all objects of a change archive that contain segments, oldest first. If it fails with
// errNewestGenerationMissing, it still returns the objects that exist.
func listSegments(ctx context.Context, s destination.Store, name string) ([]segmentInfo, error) {
	a := Archive{Store: s, Name: name}
	all, err := a.listSegmentsInDir(ctx, legacyFormatDirName)
	if err != nil {
		return nil, err
	}
	dirs, head, err := a.listGenerations(ctx, "")
	if err != nil {
		return nil, err
	}
	packs := make([][]segmentInfo, len(dirs))
	for i, d := range dirs {
		if packs[i], err = a.listSegmentsInDir(ctx, d.packsDir()); err != nil {
			return nil, err
		}
	}
	parents := parentSegmentIDs(slices.Concat(packs...))
	var missing error
	for i, d := range dirs {
		objects, err := a.appendUnmergedSegments(ctx, d, packs[i], parents, i >= len(dirs)-unmergedSegmentSearchDepth)
		if err != nil {
			return nil, err
		}
		if all = append(all, objects...); len(objects) > 0 {
			missing = nil
		} else if d == head.NewestGeneration {
			missing = failure.Errorf(failure.Corrupt,
				"change archive %q is incomplete: %w (%s); pass a time to --until to restore from an older generation",
				name, errNewestGenerationMissing, d.packsDir())
		}
	}
	sortSegments(all)
	return all, missing
}

// ListObjectNames returns the names of the archive's segments and packs at the destination, oldest first. If
// the newest generation is missing, it returns the remaining names together with an error.
func (a Archive) ListObjectNames(ctx context.Context) (names []string, err error) {
	all, err := listSegments(ctx, a.Store, a.Name)
	for _, s := range all {
		names = append(names, s.objectName(a.Name))
	}
	return names, err
}

// prefetchUnmergedSegments downloads the listed segments that have not been merged into a larger object yet,
// which total a few megabytes at most. Otherwise the archiver could merge and delete them before a long
// restore reads them.
func (a Archive) prefetchUnmergedSegments(ctx context.Context, all []segmentInfo) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(2 * readAheadObjectCount)
	for i, s := range all {
		if s.isUnmergedSegment() {
			group.Go(func() error {
				b, err := fetchObject(ctx, a.Store, a.Name, s)
				all[i].prefetchedContent = string(b)
				return err
			})
		}
	}
	return group.Wait()
}

// maxListAttempts is the maximum number of times that a reader lists the archive. The reader has to list it
// again if the archiver deletes a listed segment before the reader has downloaded it.
const maxListAttempts = 5

// loadSegments lists the archive for reading and prefetches the recent segments. If the target time is so
// recent that its segment may not have been uploaded yet, loadSegments waits for the segment.
func (a Archive) loadSegments(ctx context.Context, targetTime time.Time) ([]segmentInfo, error) {
	for attempt := 1; ; {
		all, err := listSegments(ctx, a.Store, a.Name)
		mayIgnoreError := !targetTime.IsZero() && errors.Is(err, errNewestGenerationMissing)
		switch {
		case err != nil && !mayIgnoreError:
			return nil, err
		case len(all) == 0:
			return nil, failure.Errorf(failure.NotFound, "backup or change archive %q not found in %s", a.Name, a.Store)
		case time.Since(targetTime).Abs() < MaxRecoveryPointLag && newestSegment(all).lastRecordAt.Before(targetTime):
			if sleepContext(ctx, MinFlushInterval); ctx.Err() != nil {
				return nil, failure.WithReason(failure.Failed, ctx.Err())
			}
			continue
		}
		if err := a.prefetchUnmergedSegments(ctx, all); failure.ReasonOf(err) != failure.NotFound || attempt == maxListAttempts {
			return all, err
		}
		attempt++
	}
}

func newestSegment(all []segmentInfo) segmentInfo {
	return slices.MaxFunc(all, func(a, b segmentInfo) int { return a.lastRecordAt.Compare(b.lastRecordAt) })
}
