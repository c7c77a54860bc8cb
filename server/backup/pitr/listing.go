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

// archiveHead names the oldest and the newest generation. Listings start at the oldest generation, because
// some object stores list deleted directories forever and others truncate a listing because of them. The
// newest generation shows whether a listing reached the end. A stale or missing head does not hide any
// generation.
type archiveHead struct {
	Format int           `json:"format"`
	Oldest generationDir `json:"oldest"`
	Newest generationDir `json:"newest"`
}

// maxHeadBytes limits how much of the head object is read.
const maxHeadBytes = 64 << 10

func (a Archive) headPath() string { return path.Join(a.Name, archiveDir, headFile) }

// readHead reads the archive's head. It returns the zero value if the head is missing or invalid.
func (a Archive) readHead(ctx context.Context) (h archiveHead, err error) {
	r, _, err := a.Store.Open(ctx, a.headPath())
	if failure.ReasonOf(err) == failure.NotFound {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	b, err := io.ReadAll(io.LimitReader(r, maxHeadBytes))
	if err := errors.Join(err, r.Close()); err != nil {
		return h, failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", a.headPath(), err))
	}
	if json.Unmarshal(b, &h) != nil || !h.Oldest.valid() || !h.Newest.valid() {
		return archiveHead{}, nil
	}
	if h.Format > segmentFormat {
		return h, failure.Errorf(failure.NewerFormat, "change archive %q has format %d, but this version supports only up to %d; use a newer version", a.Name, h.Format, segmentFormat)
	}
	return h, nil
}

func (a Archive) writeHead(ctx context.Context, h archiveHead) error {
	b, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return a.Store.Put(ctx, a.headPath(), bytes.NewReader(b), int64(len(b)))
}

// listGenerations returns the generation directories, oldest first. If known is not empty, it is included
// even if the listing lacks it.
func (a Archive) listGenerations(ctx context.Context, known generationDir) (dirs []generationDir, head archiveHead, err error) {
	if head, err = a.readHead(ctx); err != nil {
		return nil, head, err
	}
	dirs = []generationDir{known, head.Newest}
	err = a.Store.List(ctx, path.Join(a.Name, archiveDir), head.Oldest.sortKey(), func(name string, isDir bool) error {
		if isDir {
			dirs = append(dirs, generationDir(name))
		}
		return nil
	})
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(d generationDir) bool { return !d.valid() }), head, err
}

// listDir returns the segments and packs in a directory of the archive, oldest first.
func (a Archive) listDir(ctx context.Context, dir string) (all []segment, err error) {
	err = a.Store.List(ctx, path.Join(a.Name, dir), "", func(file string, isDir bool) error {
		if s, ok := parseSegment(file); ok && !isDir && s.id != fenceID {
			s.dir = dir
			all = append(all, s)
		}
		return nil
	})
	sortSegments(all)
	return all, err
}

// sortSegments sorts by time. A pack sorts after its first segment, so that buildGenerations prefers the
// pack.
func sortSegments(all []segment) {
	slices.SortFunc(all, func(a, b segment) int {
		return cmp.Or(a.first.Compare(b.first), a.last.Compare(b.last), cmp.Compare(b.dir, a.dir), cmp.Compare(a.id, b.id))
	})
}

// parentIDs returns the set of segment IDs that have a child.
func parentIDs(all []segment) map[uint64]bool {
	parents := make(map[uint64]bool, len(all))
	for _, s := range all {
		parents[s.parent] = true
	}
	return parents
}

// liveTailLength is the number of newest generations, and of newest packs in each, that are searched for
// recent segments even though they have a successor. A second archiver may have written that successor.
const liveTailLength = 3

// withRecent returns the packs of a generation together with its recent segments. parents is the set of packs
// that have a successor. The packs are listed again at the end, because the archiver may have replaced
// segments in the meantime.
func (a Archive) withRecent(ctx context.Context, d generationDir, packs []segment, parents map[uint64]bool, live bool) ([]segment, error) {
	var packsToCheck []uint64
	known := make(map[uint64]bool, len(packs))
	for i, p := range packs {
		if known[p.id] = true; !parents[p.id] || live && i >= len(packs)-liveTailLength {
			packsToCheck = append(packsToCheck, p.id)
		}
	}
	var err error
	if live { // segments that follow a missing pack prove that the generation continues past it
		err = a.Store.List(ctx, path.Join(a.Name, d.packsDir(), recentDir), "", func(name string, _ bool) error {
			if id, err := strconv.ParseUint(name, 16, 64); err == nil && !known[id] {
				packsToCheck = append(packsToCheck, id)
			}
			return nil
		})
	}
	recent := map[uint64][]segment{}
	for i := 0; i < len(packsToCheck) && err == nil; i++ {
		recent[packsToCheck[i]], err = a.listDir(ctx, d.recentDir(packsToCheck[i]))
	}
	if err != nil {
		return nil, err
	}
	if len(recent) == 0 {
		return packs, nil
	}
	if packs, err = a.listDir(ctx, d.packsDir()); err != nil {
		return nil, err
	}
	for _, p := range packs {
		if replaced := recent[p.parent]; len(replaced) > 0 && !replaced[len(replaced)-1].last.After(p.last) {
			delete(recent, p.parent)
		}
	}
	for _, segments := range recent {
		packs = append(packs, segments...)
	}
	sortSegments(packs)
	return packs, nil
}

// errGenerationMissing indicates that the listed segments may not include the newest ones.
var errGenerationMissing = errors.New("its newest generation is missing")

// listSegments returns all segments and packs of a change archive, oldest first. If it fails with
// errGenerationMissing, it still returns the objects that exist.
func listSegments(ctx context.Context, s destination.Store, name string) ([]segment, error) {
	a := Archive{Store: s, Name: name}
	all, err := a.listDir(ctx, legacyDir)
	if err != nil {
		return nil, err
	}
	dirs, head, err := a.listGenerations(ctx, "")
	if err != nil {
		return nil, err
	}
	packs := make([][]segment, len(dirs))
	for i, d := range dirs {
		if packs[i], err = a.listDir(ctx, d.packsDir()); err != nil {
			return nil, err
		}
	}
	parents := parentIDs(slices.Concat(packs...))
	var missing error
	for i, d := range dirs {
		objects, err := a.withRecent(ctx, d, packs[i], parents, i >= len(dirs)-liveTailLength)
		if err != nil {
			return nil, err
		}
		if all = append(all, objects...); len(objects) > 0 {
			missing = nil
		} else if d == head.Newest {
			missing = failure.Errorf(failure.Corrupt, "change archive %q is incomplete: %w (%s); pass a time to --until to restore from an older generation", name, errGenerationMissing, d.packsDir())
		}
	}
	sortSegments(all)
	return all, missing
}

// ListObjectNames returns the names of the archive's segments and packs at the destination, oldest first. If
// the newest generation is missing, it returns the remaining names together with an error.
func (a Archive) Objects(ctx context.Context) (names []string, err error) {
	all, err := listSegments(ctx, a.Store, a.Name)
	for _, s := range all {
		names = append(names, s.objectName(a.Name))
	}
	return names, err
}

// prefetchRecent downloads the recent segments in the list, a few megabytes at most. Otherwise the archiver
// could delete them before a long restore reaches them.
func (a Archive) prefetchRecent(ctx context.Context, all []segment) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(2 * readAhead)
	for i, s := range all {
		if s.isRecent() {
			group.Go(func() error {
				b, err := fetchObject(ctx, a.Store, a.Name, s)
				all[i].prefetched = string(b)
				return err
			})
		}
	}
	return group.Wait()
}

// maxListAttempts limits how often the archive is listed when the archiver replaces segments concurrently.
const maxListAttempts = 5

// loadSegments lists the archive for reading and prefetches the recent segments. If the target time is so
// recent that its segment may not have been uploaded yet, loadSegments waits for the segment.
func (a Archive) loadSegments(ctx context.Context, targetTime time.Time) ([]segment, error) {
	for attempt := 1; ; {
		all, err := listSegments(ctx, a.Store, a.Name)
		switch {
		case err != nil && (targetTime.IsZero() || !errors.Is(err, errGenerationMissing)):
			return nil, err
		case len(all) == 0:
			return nil, failure.Errorf(failure.NotFound, "backup or change archive %q not found in %s", a.Name, a.Store)
		case time.Since(targetTime).Abs() < MaxPointDistance && newestSegment(all).last.Before(targetTime):
			if sleep(ctx, MinFlushInterval); ctx.Err() != nil {
				return nil, failure.WithReason(failure.Failed, ctx.Err())
			}
			continue
		}
		if err := a.prefetchRecent(ctx, all); failure.ReasonOf(err) != failure.NotFound || attempt == maxListAttempts {
			return all, err
		}
		attempt++
	}
}

func newestSegment(all []segment) segment {
	return slices.MaxFunc(all, func(a, b segment) int { return a.last.Compare(b.last) })
}
