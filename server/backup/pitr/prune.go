package pitr

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// prunesPerRetention is how many times the archive is pruned per retention period.
const pruneTimes = 48

// runPruning deletes expired generations, and the segments that packs have replaced, until ctx is canceled.
func (f *Archiver) runPruning(ctx context.Context) {
	interval := time.NewTicker(max(f.o.Retention/pruneTimes, f.o.FlushInterval))
	defer interval.Stop()
	for err := f.prune(ctx); ctx.Err() == nil; {
		if err != nil {
			f.o.Logger.Warn("failed to prune the change archive; will retry", "error", err)
		}
		select {
		case replaced := <-f.replaced:
			err = f.archive.dropAll(ctx, replaced)
		case <-interval.C:
			err = f.prune(ctx)
		case <-f.pruneNow:
			err = f.prune(ctx)
		case <-ctx.Done():
		}
	}
}

// prune deletes the generations that no point in the recovery window needs. A point expires only when it is
// older than the retention period by the wall clock, and a full retention period of changes has been archived
// after it. Neither a clock jump nor a stopped archiver can therefore shrink the recovery window.
func (f *Archiver) prune(ctx context.Context) error {
	own := f.currentRound()
	if own.dir == "" {
		return nil
	}
	if err := f.checkRound(ctx, own); err != nil {
		return err
	}
	dirs, head, err := f.archive.listRounds(ctx, own.dir)
	if err != nil {
		return err
	}
	base, err := f.retainedBase(ctx, dirs, own.archivedMillis)
	if err != nil {
		return err
	}
	from, err := f.pruneFlat(ctx, base >= 0, own.archivedMillis)
	var kept []roundDir
	for i, d := range dirs {
		dropped := false
		if i < base && d != own.dir && err == nil {
			dropped, err = f.pruneRound(ctx, d)
		}
		if !dropped {
			kept = append(kept, d)
		}
	}
	if now := (archiveHead{segmentFormat, kept[0], own.dir}); now != head {
		err = errors.Join(err, f.archive.writeHead(ctx, now))
	}
	for i := 0; i < len(kept) && from.IsZero(); i++ {
		var listed error
		if _, from, listed = f.archive.baseOf(ctx, kept[i]); listed != nil {
			return errors.Join(err, listed)
		}
	}
	f.changeStatus(func(s *ArchiverStatus) { s.From = from })
	return err
}

// checkGeneration triggers a new base snapshot if a pack of the active generation no longer exists. Listings
// can be incomplete, so a pack that is not listed is also requested by name.
func (f *Archiver) checkRound(ctx context.Context, own storedRound) error {
	packs, err := f.archive.listDir(ctx, own.dir.packs())
	if err != nil {
		return err
	}
	listed := make(map[segment]bool, len(packs))
	for _, p := range packs {
		listed[p] = true
	}
	for _, p := range own.packs {
		if listed[p] {
			continue
		}
		r, _, err := f.archive.Store.Open(ctx, p.in(f.archive.Name))
		if failure.ReasonOf(err) == failure.NotFound {
			f.markLost(own.dir)
			return nil
		}
		if err != nil {
			return err
		}
		_ = r.Close() // nothing was read
	}
	return nil
}

// baseTimes returns the end time of a generation's first object, and the time at which its base snapshot was
// completed. Both are zero if the base snapshot is incomplete.
func (a Archive) baseOf(ctx context.Context, d roundDir) (began, wholeAt time.Time, err error) {
	packs, err := a.listDir(ctx, d.packs())
	if rounds := roundsOf(packs); err == nil && len(rounds) > 0 && !rounds[0].wholeAt().IsZero() {
		return rounds[0].segments[0].last, rounds[0].wholeAt(), nil
	}
	return began, wholeAt, err
}

// oldestNeededGeneration returns the index of the newest generation whose base snapshot was completed at a
// point that has since expired, or -1 if there is none. The oldest point of the recovery window depends on
// that generation.
func (f *Archiver) retainedBase(ctx context.Context, dirs []roundDir, archivedMillis int64) (int, error) {
	expiredMillis, expired := archivedMillis-f.o.Retention.Milliseconds(), f.now().Add(-f.o.Retention)
	for i, d := range slices.Backward(dirs) {
		if d.archivedMillis() > expiredMillis {
			continue
		}
		began, wholeAt, err := f.archive.baseOf(ctx, d)
		if err != nil {
			return -1, err
		}
		if !wholeAt.IsZero() && !wholeAt.After(expired) && d.archivedMillis()+wholeAt.Sub(began).Milliseconds() <= expiredMillis {
			return i, nil
		}
	}
	return -1, nil
}

// pruneGeneration deletes a generation that is no longer needed, unless a second archiver is still extending
// it.
func (f *Archiver) pruneRound(ctx context.Context, d roundDir) (dropped bool, err error) {
	packs, err := f.archive.listDir(ctx, d.packs())
	if err == nil {
		packs, err = f.archive.withRecent(ctx, d, packs, parentsOf(packs), false)
	}
	if err != nil {
		return false, err
	}
	if len(packs) > 0 {
		last := newestOf(packs).last
		if age := f.now().Sub(last); age < f.o.Retention && age > -wrongClock {
			return false, nil
		}
		f.o.Logger.Info("deleting an expired base snapshot and its changes", "from", packs[0].first, "until", last, "keep", f.o.Retention.String())
	}
	err = f.archive.dropRound(ctx, d)
	return err == nil, err
}

// pruneLegacy prunes the format 1 part of the archive, and returns the time of its oldest remaining point, or
// zero if there is none. superseded reports that format 2 covers the whole retention period.
func (f *Archiver) pruneFlat(ctx context.Context, superseded bool, archivedMillis int64) (from time.Time, err error) {
	flat, err := f.archive.scanFlat(ctx, f.now())
	if err != nil || flat.isEmpty() {
		return from, err
	}
	expired := f.now().Add(-f.o.Retention)
	if superseded && !flat.newest.last.After(expired) {
		f.o.Logger.Info("deleting expired format 1 segments", "until", flat.newest.last, "keep", f.o.Retention.String())
		return from, f.archive.dropFlat(ctx, flat, func(segment) bool { return true })
	}
	if byArchive := flat.newest.last.Add(time.Duration(archivedMillis)*time.Millisecond - f.o.Retention); byArchive.Before(expired) {
		expired = byArchive
	}
	var before time.Time
	flat.bases(func(began, wholeAt time.Time) {
		if !wholeAt.After(expired) {
			before, from = began, wholeAt
		} else if from.IsZero() {
			from = wholeAt
		}
	})
	if before.IsZero() || !flat.marks[0].first.Before(before) {
		return from, nil
	}
	f.o.Logger.Info("deleting expired base snapshots and their changes", "from", flat.marks[0].first, "until", before, "keep", f.o.Retention.String())
	return from, f.archive.dropFlat(ctx, flat, func(s segment) bool { return s.first.Before(before) })
}

// Delete deletes the change archive, which need not exist. Files that an archiver did not write are kept.
func (a Archive) Delete(ctx context.Context) error {
	flat, err := a.scanFlat(ctx, time.Now())
	if err == nil {
		err = a.dropFlat(ctx, flat, func(segment) bool { return true })
	}
	if err != nil {
		return err
	}
	for { // the second pass, without a head, finds generations older than the head's oldest
		dirs, head, err := a.listRounds(ctx, "")
		for i := 0; i < len(dirs) && err == nil; i++ {
			err = a.dropRound(ctx, dirs[i])
		}
		if err != nil || head == (archiveHead{}) {
			return err
		}
		if err := a.Store.Delete(ctx, a.headPath()); err != nil {
			return err
		}
		if head, err = a.readHead(ctx); err != nil || head != (archiveHead{}) {
			return err // a running archiver has rewritten the head
		}
	}
}

// deleteGeneration deletes the objects of a generation.
func (a Archive) dropRound(ctx context.Context, d roundDir) error {
	dirs, recent := []string{d.packs()}, path.Join(d.packs(), recentDir)
	err := a.Store.List(ctx, path.Join(a.Name, recent), "", func(name string, isDir bool) error {
		if isDir {
			dirs = append(dirs, path.Join(recent, name))
		}
		return nil
	})
	for i := 0; i < len(dirs) && err == nil; i++ {
		var files []string // sorted, so the base snapshot is deleted first and no generation is left with a hole
		files, err = a.Store.Files(ctx, path.Join(a.Name, dirs[i]))
		for _, file := range files {
			if _, ok := ownObject(file); ok && err == nil {
				err = a.Store.Delete(ctx, path.Join(a.Name, dirs[i], file))
			}
		}
	}
	return err
}

// deleteLegacy deletes the format 1 segments for which shouldDelete returns true. The listing is unsorted, so
// the segments that start a generation are deleted first; the others are unusable without them.
func (a Archive) dropFlat(ctx context.Context, flat flatArchive, chosen func(segment) bool) error {
	if err := a.dropAll(ctx, slices.DeleteFunc(slices.Clone(flat.marks), func(s segment) bool { return !s.full || !chosen(s) })); err != nil {
		return err
	}
	dir := path.Join(a.Name, flatDir)
	return a.Store.List(ctx, dir, "", func(file string, isDir bool) error {
		if s, ok := ownObject(file); ok && !isDir && chosen(s) {
			return a.Store.Delete(ctx, path.Join(dir, file))
		}
		return nil
	})
}

func (a Archive) dropAll(ctx context.Context, objects []segment) error {
	for _, s := range objects {
		if err := a.Store.Delete(ctx, s.in(a.Name)); err != nil {
			return err
		}
	}
	return nil
}

// parseOwnedFile parses the name of an archive object, or of a temporary file left by its interrupted upload.
// The two random IDs in such a name prove that an archiver wrote the file.
func ownObject(file string) (segment, bool) {
	complete, _, _ := strings.Cut(file, destination.PartInfix)
	return parseSegment(complete)
}
