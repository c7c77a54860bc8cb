package pitr

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// resume restores the archiver's state from the newest segment, if there is one. It reads only the newest
// generation.
func (f *Archiver) resume(ctx context.Context) error {
	if err := f.archive.Store.Check(ctx, true); err != nil {
		return err
	}
	flat, err := f.archive.scanFlat(ctx, f.now())
	if err != nil {
		return err
	}
	dirs, head, err := f.archive.listRounds(ctx, "")
	if err != nil {
		return err
	}
	if err := f.archive.fenceFlat(ctx, flat); err != nil {
		return err
	}
	f.open = segment{full: true}
	for _, d := range slices.Backward(dirs) {
		all, err := f.archive.listDir(ctx, d.packs())
		if err == nil {
			all, err = f.archive.withRecent(ctx, d, all, parentsOf(all), true)
		}
		if err != nil {
			return err
		}
		if len(all) > 0 || d == head.Newest { // otherwise the generation's first upload failed
			return f.resumeRound(ctx, d, all)
		}
	}
	if flat.newest.id == 0 {
		return nil
	}
	_, err = f.resumeAfter(ctx, []segment{flat.newest})
	f.RoundBegan = time.Time{} // format 2 must start with a base snapshot
	if flat.future {           // a second child of that segment would hide the first, or be hidden by it
		f.open.parent = 0
	}
	return err
}

// resumeGeneration continues the generation that consists of the given objects.
func (f *Archiver) resumeRound(ctx context.Context, d roundDir, all []segment) error {
	f.ArchivedMillis = d.archivedMillis() // the next generation must sort after this one, even if this one is unreadable
	rounds := roundsOf(all)
	if len(rounds) == 0 {
		f.noteGap("the base snapshot is missing")
		return nil
	}
	r := rounds[0]
	starts := r.starts()
	if resumed, err := f.resumeAfter(ctx, r.segments[starts[len(starts)-1]:]); !resumed {
		return err
	}
	f.changeRound(func(own *storedRound) {
		*own = storedRound{
			dir: d, packs: slices.DeleteFunc(slices.Clone(r.segments), segment.isRecent), archivedMillis: f.ArchivedMillis,
			lost: newestOf(all).last.After(r.last()), // a later segment outside the chain means that a segment is missing
		}
	})
	// Pack the recent segments now: the process that uploaded them may still be running and may delete them.
	return f.storePack(ctx)
}

// resumeAfter rebuilds the change feed positions from the segment headers in the objects. The first object
// must list all keyspaces. If an object is corrupt or has a newer format, resumeAfter records a gap and
// returns false.
func (f *Archiver) resumeAfter(ctx context.Context, objects []segment) (resumed bool, err error) {
	positions := map[uint32]position{}
	var last *storedSegment
	var recent pack
	firstRecent := len(objects)
	for firstRecent > 0 && objects[firstRecent-1].isRecent() {
		firstRecent--
	}
	f.sinceCheckpointBytes = 0
	err = f.archive.eachSegment(ctx, objects, func(s *storedSegment) error {
		if !s.Delta {
			clear(positions)
		}
		for _, p := range s.Positions {
			positions[p.Origin] = p
		}
		for _, origin := range s.Deleted {
			delete(positions, origin)
		}
		if firstRecent < len(objects) && !s.name.first.Before(objects[firstRecent].first) {
			recent = recent.with(s.name, s.encoded)
		}
		f.countStored(s.name, len(s.encoded))
		last = s
		return nil
	})
	if reason := failure.ReasonOf(err); reason == failure.Corrupt || reason == failure.NewerFormat {
		f.last = objects[len(objects)-1].last
		f.noteGap("the last segments cannot be read", "error", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	f.progress, f.last, f.open, f.pack = last.progress, last.name.last, segment{parent: last.name.id}, recent
	f.cursor = changefeed.Cursor{ClusterID: last.ClusterID}
	for _, p := range positions {
		f.cursor.Resume(&metastorepb.ChangesPosition{Origin: p.Origin, Id: p.ID, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying}, p.Whole)
	}
	if last.Recipients != f.recipients() { // start a base snapshot, so that later points do not need the old key
		f.RoundBegan = time.Time{}
	}
	f.publish()
	f.o.Logger.Info("resuming after the last segment", "segment", last.File)
	return true, nil
}
