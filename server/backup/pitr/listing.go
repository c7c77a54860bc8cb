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

// archiveHead names the oldest and the newest round. Listings of the rounds start at the oldest one,
// since some object stores list deleted directories for ever, and others end a listing early because
// of them. The newest one proves that a listing has reached the end. The head may be outdated or
// missing, which hides no round.
type archiveHead struct {
	Format int      `json:"format"`
	Oldest roundDir `json:"oldest"`
	Newest roundDir `json:"newest"`
}

// maxHeadBytes limits how much of the head object is read.
const maxHeadBytes = 64 << 10

func (a Archive) headPath() string { return path.Join(a.Name, archiveDir, headFile) }

// readHead returns the zero value if there is no valid head.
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
		return h, failure.Errorf(failure.NewerFormat, "the change archive %q has format %d, this version knows up to %d; use a newer version", a.Name, h.Format, segmentFormat)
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

// listRounds returns the directories of the rounds, oldest first. They include known, unless it is empty.
func (a Archive) listRounds(ctx context.Context, known roundDir) (dirs []roundDir, head archiveHead, err error) {
	if head, err = a.readHead(ctx); err != nil {
		return nil, head, err
	}
	dirs = []roundDir{known, head.Newest}
	err = a.Store.List(ctx, path.Join(a.Name, archiveDir), head.Oldest.sortKey(), func(name string, isDir bool) error {
		if isDir {
			dirs = append(dirs, roundDir(name))
		}
		return nil
	})
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(d roundDir) bool { return !d.valid() }), head, err
}

// listDir returns the objects in a directory below NAME, oldest first.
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

// sortSegments sorts by time. A pack follows its first segment, so that roundsOf prefers the pack.
func sortSegments(all []segment) {
	slices.SortFunc(all, func(a, b segment) int {
		return cmp.Or(a.first.Compare(b.first), a.last.Compare(b.last), cmp.Compare(b.dir, a.dir), cmp.Compare(a.id, b.id))
	})
}

// parentsOf returns the IDs of the segments that have a child.
func parentsOf(all []segment) map[uint64]bool {
	parents := make(map[uint64]bool, len(all))
	for _, s := range all {
		parents[s.parent] = true
	}
	return parents
}

// liveWindow is how many of the newest rounds, and of the newest packs in each, may be followed by
// recent segments although they have a successor: a second archiver may have written that.
const liveWindow = 3

// withRecent adds the recent segments to the packs of a round. parents are the packs with a successor.
// It lists the packs again afterwards, since the archiver may have replaced segments meanwhile.
func (a Archive) withRecent(ctx context.Context, d roundDir, packs []segment, parents map[uint64]bool, live bool) ([]segment, error) {
	var followed []uint64
	known := make(map[uint64]bool, len(packs))
	for i, p := range packs {
		if known[p.id] = true; !parents[p.id] || live && i >= len(packs)-liveWindow {
			followed = append(followed, p.id)
		}
	}
	var err error
	if live { // segments that follow a missing pack show that the round does not end before it
		err = a.Store.List(ctx, path.Join(a.Name, d.packs(), recentDir), "", func(name string, _ bool) error {
			if id, err := strconv.ParseUint(name, 16, 64); err == nil && !known[id] {
				followed = append(followed, id)
			}
			return nil
		})
	}
	recent := map[uint64][]segment{}
	for i := 0; i < len(followed) && err == nil; i++ {
		recent[followed[i]], err = a.listDir(ctx, d.recent(followed[i]))
	}
	if err != nil {
		return nil, err
	}
	if len(recent) == 0 {
		return packs, nil
	}
	if packs, err = a.listDir(ctx, d.packs()); err != nil {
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

// errRoundMissing means that the listed segments may not be the newest ones.
var errRoundMissing = errors.New("its newest round is missing")

// listSegments returns the objects of a change archive, oldest first. With errRoundMissing, it also
// returns those that exist.
func listSegments(ctx context.Context, s destination.Store, name string) ([]segment, error) {
	a := Archive{Store: s, Name: name}
	all, err := a.listDir(ctx, flatDir)
	if err != nil {
		return nil, err
	}
	dirs, head, err := a.listRounds(ctx, "")
	if err != nil {
		return nil, err
	}
	packs := make([][]segment, len(dirs))
	for i, d := range dirs {
		if packs[i], err = a.listDir(ctx, d.packs()); err != nil {
			return nil, err
		}
	}
	parents := parentsOf(slices.Concat(packs...))
	var missing error
	for i, d := range dirs {
		objects, err := a.withRecent(ctx, d, packs[i], parents, i >= len(dirs)-liveWindow)
		if err != nil {
			return nil, err
		}
		if all = append(all, objects...); len(objects) > 0 {
			missing = nil
		} else if d == head.Newest {
			missing = failure.Errorf(failure.Corrupt, "the change archive %q is incomplete: %w, %s; --until with a time restores from the others", name, errRoundMissing, d.packs())
		}
	}
	sortSegments(all)
	return all, missing
}

// Objects returns the names of the archive's segments and packs at the destination, oldest first. If the newest
// generation is missing, Objects returns the remaining names together with an error.
func (a Archive) Objects(ctx context.Context) (names []string, err error) {
	all, err := listSegments(ctx, a.Store, a.Name)
	for _, s := range all {
		names = append(names, s.in(a.Name))
	}
	return names, err
}

// fetchRecent downloads the recent segments among all, which are a few megabytes at most. The archiver
// may have deleted them by the time a long restore needs them.
func (a Archive) fetchRecent(ctx context.Context, all []segment) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(2 * readAhead)
	for i, s := range all {
		if s.isRecent() {
			group.Go(func() error {
				b, err := fetchObject(ctx, a.Store, a.Name, s)
				all[i].fetched = string(b)
				return err
			})
		}
	}
	return group.Wait()
}

// listTries is how often the archive is listed if the archiver replaces segments in the meantime.
const listTries = 5

// segments returns the objects of the archive for reading. If the wanted time is so recent that its
// segment may still come, it waits for that.
func (a Archive) segments(ctx context.Context, wanted time.Time) ([]segment, error) {
	for try := 1; ; {
		all, err := listSegments(ctx, a.Store, a.Name)
		switch {
		case err != nil && (wanted.IsZero() || !errors.Is(err, errRoundMissing)):
			return nil, err
		case len(all) == 0:
			return nil, failure.Errorf(failure.NotFound, "there is no backup or change archive %q in %s", a.Name, a.Store)
		case time.Since(wanted).Abs() < MaxPointDistance && newestOf(all).last.Before(wanted):
			if sleep(ctx, MinFlushInterval); ctx.Err() != nil {
				return nil, failure.WithReason(failure.Failed, ctx.Err())
			}
			continue
		}
		if err := a.fetchRecent(ctx, all); failure.ReasonOf(err) != failure.NotFound || try == listTries {
			return all, err
		}
		try++
	}
}

func newestOf(all []segment) segment {
	return slices.MaxFunc(all, func(a, b segment) int { return a.last.Compare(b.last) })
}
