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

// round is a base snapshot with the changes that build on it, each object after its parent. It extends into the
// next round until the base snapshot of that one is complete. So each point is in a round that has all keys.
type round struct {
	segments []segment
}

// wholeIndex returns the index of the object that completes the base snapshot, or the number of objects.
func (r *round) wholeIndex() int {
	if i := slices.IndexFunc(r.segments, func(s segment) bool { return s.whole }); i >= 0 {
		return i
	}
	return len(r.segments)
}

// wholeAt is a time at which the base snapshot is complete; zero if it is not.
func (r *round) wholeAt() time.Time {
	if i := r.wholeIndex(); i < len(r.segments) {
		return r.segments[i].last
	}
	return time.Time{}
}

func (r *round) last() time.Time { return r.segments[len(r.segments)-1].last }

// roundsOf sorts segments into rounds, the oldest first. Of several branches, it takes the one that reaches furthest.
func roundsOf(all []segment) (rounds []*round) {
	reach, child := map[uint64]time.Time{}, map[uint64]segment{}
	for _, s := range slices.Backward(all) { // a segment is later than its parent
		if _, hasChild := reach[s.id]; !hasChild {
			reach[s.id] = s.last
		}
		if reach[s.id].After(reach[s.parent]) {
			reach[s.parent], child[s.parent] = reach[s.id], s
		}
	}
	for _, s := range all {
		if !s.full {
			continue
		}
		r := &round{segments: []segment{s}}
		for inNext := false; !inNext || !s.whole; {
			next, ok := child[s.id]
			if !ok || !next.first.After(s.last) {
				break
			}
			s, inNext = next, inNext || next.full
			r.segments = append(r.segments, s)
		}
		rounds = append(rounds, r)
	}
	return rounds
}

// wrongClock is by how much a time has to lie in the future to come from a clock that was wrong.
const wrongClock = time.Minute

// upToNow returns the segments that do not lie in the future. goesOn says that the newest of them is followed by one
// that does, or that all do. Then nobody knows which clock was right.
func upToNow(all []segment, now time.Time) (past []segment, goesOn bool) {
	past = slices.DeleteFunc(slices.Clone(all), func(s segment) bool { return s.last.Sub(now) > wrongClock })
	if len(past) == 0 {
		return nil, len(all) > 0
	}
	newest := newestOf(past)
	return past, slices.ContainsFunc(all, func(s segment) bool { return s.parent == newest.id })
}

// stored is the change archive with a name at a destination.
type Archive struct {
	Store destination.Store
	Name  string
	// Identities decrypt the segments.
	Identities []age.Identity
}

// readAhead is how many objects are downloaded at a time, to hide the latency of an object store.
const readAhead = 4

// eachSegment calls fn for the segments in the objects, in order, until it fails. errStop is not a failure. It
// reads ahead only after the first object, in which most searches end.
func (a Archive) eachSegment(ctx context.Context, objects []segment, fn func(*storedSegment) error) error {
	type result struct {
		segments []*storedSegment
		err      error
	}
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	var results []chan result
	for i, object := range objects {
		for len(results) < min(len(objects), i+min(i+1, readAhead)) {
			next, to := objects[len(results)], make(chan result, 1)
			results = append(results, to)
			reading.Go(func() {
				segments, err := readObject(ctx, a.Store, a.Name, next)
				to <- result{segments, err}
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
		case errors.Is(err, changefeed.ErrDamaged):
			return failure.Errorf(failure.Corrupt, "%s: %w", object.in(a.Name), err)
		case err != nil:
			return failure.WithReason(failure.Failed, err)
		}
	}
	return nil
}
