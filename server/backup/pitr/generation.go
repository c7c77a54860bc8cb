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

// generation is a base snapshot and the changes that depend on it, with each object following its parent. It
// extends into the next generation until that generation's base snapshot is complete, so every recovery point
// lies in a generation that contains all keys.
type generation struct {
	segments []segment
}

// baseCompleteIndex returns the index of the object that completes the base snapshot, or the number of
// objects if the base snapshot is incomplete.
func (r *generation) baseCompleteIndex() int {
	if i := slices.IndexFunc(r.segments, func(s segment) bool { return s.completesBase }); i >= 0 {
		return i
	}
	return len(r.segments)
}

// baseCompleteTime returns the end time of the object that completes the base snapshot, or zero if the base
// snapshot is incomplete.
func (r *generation) baseCompleteTime() time.Time {
	if i := r.baseCompleteIndex(); i < len(r.segments) {
		return r.segments[i].last
	}
	return time.Time{}
}

func (r *generation) endTime() time.Time { return r.segments[len(r.segments)-1].last }

// buildGenerations links sorted segments into generations, oldest first. Where the chain branches, it follows
// the branch that reaches the latest time.
func buildGenerations(all []segment) (generations []*generation) {
	reach, child := map[uint64]time.Time{}, map[uint64]segment{}
	for _, s := range slices.Backward(all) { // children first: a segment is always later than its parent
		if _, hasChild := reach[s.id]; !hasChild {
			reach[s.id] = s.last
		}
		if reach[s.id].After(reach[s.parent]) {
			reach[s.parent], child[s.parent] = reach[s.id], s
		}
	}
	for _, s := range all {
		if !s.startsBase {
			continue
		}
		r := &generation{segments: []segment{s}}
		for inNext := false; !inNext || !s.completesBase; {
			next, ok := child[s.id]
			if !ok || !next.first.After(s.last) {
				break
			}
			s, inNext = next, inNext || next.startsBase
			r.segments = append(r.segments, s)
		}
		generations = append(generations, r)
	}
	return generations
}

// maxClockSkew is how far in the future a timestamp may be before it is attributed to a wrong clock.
const maxClockSkew = time.Minute

// withoutFuture returns the segments whose times are not in the future. continuesInFuture reports that the
// newest of them has a child in the future, or that all segments are in the future. In that case it is
// unknown which clock was right.
func withoutFuture(all []segment, now time.Time) (past []segment, continuesInFuture bool) {
	past = slices.DeleteFunc(slices.Clone(all), func(s segment) bool { return s.last.Sub(now) > maxClockSkew })
	if len(past) == 0 {
		return nil, len(all) > 0
	}
	newest := newestSegment(past)
	return past, slices.ContainsFunc(all, func(s segment) bool { return s.parent == newest.id })
}

// Archive is a named change archive at a destination.
type Archive struct {
	Store destination.Store
	Name  string
	// Identities are the age identities that decrypt the segments.
	Identities []age.Identity
}

// readAhead is the number of objects that are downloaded concurrently, to hide the latency of an object
// store.
const readAhead = 4

// eachSegment calls fn for each segment in the objects, in order, until fn returns an error. errStop stops
// the iteration successfully. Read-ahead starts only after the first object, because most searches finish
// there.
func (a Archive) eachSegment(ctx context.Context, objects []segment, fn func(*storedSegment) error) error {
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
		for len(results) < min(len(objects), i+min(i+1, readAhead)) {
			next, done := objects[len(results)], make(chan result, 1)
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
		case errors.Is(err, errStop):
			return nil
		case errors.Is(err, changefeed.ErrCorrupt):
			return failure.Errorf(failure.Corrupt, "%s: %w", object.objectName(a.Name), err)
		case err != nil:
			return failure.WithReason(failure.Failed, err)
		}
	}
	return nil
}
