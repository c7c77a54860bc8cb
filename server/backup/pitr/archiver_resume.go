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
func (a *Archiver) resume(ctx context.Context) error {
	if err := a.archive.Store.Check(ctx, true); err != nil {
		return err
	}
	legacy, err := a.archive.scanLegacy(ctx, a.now())
	if err != nil {
		return err
	}
	dirs, head, err := a.archive.listGenerations(ctx, "")
	if err != nil {
		return err
	}
	if err := a.archive.writeFence(ctx, legacy); err != nil {
		return err
	}
	a.open = segment{startsBase: true}
	for _, d := range slices.Backward(dirs) {
		all, err := a.archive.listDir(ctx, d.packsDir())
		if err == nil {
			all, err = a.archive.withRecent(ctx, d, all, parentIDs(all), true)
		}
		if err != nil {
			return err
		}
		if len(all) > 0 || d == head.Newest { // otherwise the generation's first upload failed
			return a.resumeGeneration(ctx, d, all)
		}
	}
	if legacy.newest.id == 0 {
		return nil
	}
	_, err = a.resumeAfter(ctx, []segment{legacy.newest})
	a.GenerationStart = time.Time{} // format 2 must start with a base snapshot
	if legacy.hasFuture {           // a second child of that segment would hide the first, or be hidden by it
		a.open.parent = 0
	}
	return err
}

// resumeGeneration continues the generation that consists of the given objects.
func (a *Archiver) resumeGeneration(ctx context.Context, d generationDir, all []segment) error {
	a.ArchivedMillis = d.archivedMillis() // the next generation must sort after this one, even if this one is unreadable
	generations := buildGenerations(all)
	if len(generations) == 0 {
		a.recordGap("the base snapshot is missing")
		return nil
	}
	r := generations[0]
	starts := r.scanStarts()
	if resumed, err := a.resumeAfter(ctx, r.segments[starts[len(starts)-1]:]); !resumed {
		return err
	}
	a.updateGeneration(func(active *activeGeneration) {
		*active = activeGeneration{
			dir: d, packs: slices.DeleteFunc(slices.Clone(r.segments), segment.isRecent), archivedMillis: a.ArchivedMillis,
			packMissing: newestSegment(all).last.After(r.endTime()), // a later segment outside the chain means that a segment is missing
		}
	})
	// Pack the recent segments now: the process that uploaded them may still be running and may delete them.
	return a.flushPack(ctx)
}

// resumeAfter rebuilds the change feed positions from the segment headers in the objects. The first object
// must list all keyspaces. If an object is corrupt or has a newer format, resumeAfter records a gap and
// returns false.
func (a *Archiver) resumeAfter(ctx context.Context, objects []segment) (resumed bool, err error) {
	positions := map[uint32]position{}
	var last *storedSegment
	var recent pack
	firstRecent := len(objects)
	for firstRecent > 0 && objects[firstRecent-1].isRecent() {
		firstRecent--
	}
	a.sinceCheckpointBytes = 0
	err = a.archive.eachSegment(ctx, objects, func(s *storedSegment) error {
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
			recent = recent.withSegment(s.name, s.encoded)
		}
		a.trackCheckpointDistance(s.name, len(s.encoded))
		last = s
		return nil
	})
	if reason := failure.ReasonOf(err); reason == failure.Corrupt || reason == failure.NewerFormat {
		a.lastRecordAt = objects[len(objects)-1].last
		a.recordGap("the last segments cannot be read", "error", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	a.progress, a.lastRecordAt, a.open, a.pack = last.progress, last.name.last, segment{parent: last.name.id}, recent
	a.cursor = changefeed.Cursor{ClusterID: last.ClusterID}
	for _, p := range positions {
		a.cursor.Resume(&metastorepb.ChangesPosition{Origin: p.Origin, Id: p.ID, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying}, p.BaseComplete)
	}
	if last.Recipients != a.recipientsFingerprint() { // start a base snapshot, so that later points do not need the old key
		a.GenerationStart = time.Time{}
	}
	a.publishStatus()
	a.config.Logger.Info("resuming after the last segment", "segment", last.File)
	return true, nil
}
