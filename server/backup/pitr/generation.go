package pitr

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/changefeed"
)

// archiveGeneration is a base snapshot (a full copy of all keys) followed by an unbroken sequence of changes.
// It is the unit from which a restore reads. A generation extends until the next base snapshot is complete,
// so consecutive generations overlap and leave no unrecoverable period between them.
type archiveGeneration struct {
	segments []segmentInfo
}

// baseSnapshotEndIndex returns the index of the object that completes the base snapshot, or the number of
// objects if the base snapshot is incomplete.
func (r *archiveGeneration) baseSnapshotEndIndex() int {
	if i := slices.IndexFunc(r.segments, func(s segmentInfo) bool { return s.completesBaseSnapshot }); i >= 0 {
		return i
	}
	return len(r.segments)
}

// baseSnapshotEndTime returns the end time of the object that completes the base snapshot, or zero if the base
// snapshot is incomplete.
func (r *archiveGeneration) baseSnapshotEndTime() time.Time {
	if i := r.baseSnapshotEndIndex(); i < len(r.segments) {
		return r.segments[i].lastRecordAt
	}
	return time.Time{}
}

func (r *archiveGeneration) endTime() time.Time { return r.segments[len(r.segments)-1].lastRecordAt }

// buildGenerations groups segments, which must be sorted by time, into generations (a base snapshot and the
// changes after it), oldest first. Each segment names its predecessor. If several segments name the same
// predecessor, buildGenerations follows the branch that reaches the latest time.
func buildGenerations(all []segmentInfo) (generations []*archiveGeneration) {
	reach := map[uint64]time.Time{}
	child := map[uint64]segmentInfo{}
	for _, s := range slices.Backward(all) { // iterate from newest to oldest, so that each segment is visited before its predecessor
		if _, hasChild := reach[s.id]; !hasChild {
			reach[s.id] = s.lastRecordAt
		}
		if reach[s.id].After(reach[s.parentID]) {
			reach[s.parentID] = reach[s.id]
			child[s.parentID] = s
		}
	}
	for _, s := range all {
		if !s.startsBaseSnapshot {
			continue
		}
		r := &archiveGeneration{segments: []segmentInfo{s}}
		for inNext := false; !inNext || !s.completesBaseSnapshot; {
			next, ok := child[s.id]
			if !ok || !next.firstRecordAt.After(s.lastRecordAt) {
				break
			}
			s = next
			inNext = inNext || next.startsBaseSnapshot
			r.segments = append(r.segments, s)
		}
		generations = append(generations, r)
	}
	return generations
}

// maxClockSkew is how far in the future a timestamp may be before it is attributed to a wrong clock.
const maxClockSkew = time.Minute

// dropFutureSegments filters out the segments whose timestamps are later than now, allowing for maxClockSkew.
// continuesInFuture is true if the newest remaining segment is directly followed by a dropped one, or if all
// segments were dropped. In that case, either the archiver's clock or the local clock is wrong.
func dropFutureSegments(all []segmentInfo, now time.Time) (past []segmentInfo, continuesInFuture bool) {
	past = slices.DeleteFunc(slices.Clone(all), func(s segmentInfo) bool { return s.lastRecordAt.Sub(now) > maxClockSkew })
	if len(past) == 0 {
		return nil, len(all) > 0
	}
	newest := newestSegment(past)
	return past, slices.ContainsFunc(all, func(s segmentInfo) bool { return s.parentID == newest.id })
}

// Archive is a named change archive at a destination.
type Archive struct {
	Store destination.Store
	Name  string
	// AgeIdentities are the age identities that decrypt the segments.
	AgeIdentities []age.Identity
}

// readAheadObjectCount is the number of objects that are downloaded concurrently, to hide the latency of an object
// store.
const readAheadObjectCount = 4

// forEachSegment calls fn for each segment in the given objects, in order. It stops at the first error from
// fn, and returns nil if that error is errStopIteration. Objects are prefetched only from the second one on,
// because most searches read just one.
func (a Archive) forEachSegment(ctx context.Context, objects []segmentInfo, fn func(*storedSegment) error) error {
	type result struct {
		segments []*storedSegment
		err      error
	}
	ctx, cancel := context.WithCancel(ctx)
	var downloads sync.WaitGroup
	defer downloads.Wait()
	defer cancel()
	var results []chan result
	for i, object := range objects {
		for len(results) < min(len(objects), i+min(i+1, readAheadObjectCount)) {
			next := objects[len(results)]
			done := make(chan result, 1)
			results = append(results, done)
			downloads.Go(func() {
				segments, err := readObject(ctx, a.Store, a.Name, next)
				done <- result{segments, err}
			})
		}
		r := <-results[i]
		err := cmp.Or(ctx.Err(), r.err)
		for j := 0; j < len(r.segments) && err == nil; j++ {
			err = fn(r.segments[j])
		}
		switch {
		case errors.Is(err, errStopIteration):
			return nil
		case errors.Is(err, changefeed.ErrCorrupt):
			return failure.Errorf(failure.Corrupt, "%s: %w", object.objectName(a.Name), err)
		case err != nil:
			return failure.WithReason(failure.Failed, err)
		}
	}
	return nil
}
