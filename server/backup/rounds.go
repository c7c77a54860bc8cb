package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"filippo.io/age"

	"metastore.io/metastore/server/changes"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// listSegments returns the segments of the changes with a name, the oldest first.
func listSegments(ctx context.Context, s store, name string) (all []segment, err error) {
	files, err := s.files(ctx, path.Join(name, changesFolder))
	for _, file := range files {
		if one, ok := parseSegment(file); ok {
			all = append(all, one)
		}
	}
	slices.SortFunc(all, func(a, b segment) int { return cmp.Or(a.first.Compare(b.first), cmp.Compare(a.id, b.id)) })
	return all, err
}

// round is a full copy with the changes that build on it, each segment after its parent. It goes on into the next
// round until the copy of that one is complete. So each moment is in one round that has all keys.
type round struct {
	segments []segment
}

// wholeAt is a time at which the round's copy is complete; zero: there is none.
func (r *round) wholeAt() time.Time {
	if i := slices.IndexFunc(r.segments, func(s segment) bool { return s.whole }); i >= 0 {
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

// unneeded returns the time before which no segment is needed for the moments from since on; zero: all are.
func unneeded(rounds []*round, since time.Time) time.Time {
	for _, r := range slices.Backward(rounds) {
		if at := r.wholeAt(); !at.IsZero() && !at.After(since) {
			// With two followers, a round that began earlier can have other moments.
			oldest := slices.IndexFunc(rounds, func(o *round) bool { return o == r || o.last().After(since) || o.last().After(r.last()) })
			return rounds[oldest].segments[0].first
		}
	}
	return time.Time{}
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
	newest := slices.MaxFunc(past, func(a, b segment) int { return a.last.Compare(b.last) })
	return past, slices.ContainsFunc(all, func(s segment) bool { return s.parent == newest.id })
}

// dropSegments deletes the segments that began before a time, and what interrupted tries to store them have left.
func dropSegments(ctx context.Context, s store, name string, before time.Time) error {
	folder := path.Join(name, changesFolder)
	files, err := s.files(ctx, folder)
	slices.Sort(files) // the oldest first, so that no hole is left
	for _, file := range files {
		complete, _, _ := strings.Cut(file, partMark)
		if one, ok := parseSegment(complete); ok && one.first.Before(before) && err == nil {
			err = s.drop(ctx, path.Join(folder, file))
		}
	}
	return err
}

// deleteArchive deletes the change archive with a name, which need not exist.
func deleteArchive(ctx context.Context, s store, name string) error {
	return dropSegments(ctx, s, name, time.UnixMilli(math.MaxInt64))
}

// stored are the changes with a name at a destination.
type stored struct {
	from store
	name string
	keys []age.Identity
}

// readAhead is how many segments are read at a time. Storage takes long to begin each one.
const readAhead = 4

// eachSegment calls fn for segments in their order, until it fails. errStop is no failure.
func (a stored) eachSegment(ctx context.Context, segments []segment, fn func(*storedSegment) error) error {
	type result struct {
		*storedSegment
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	results := make([]chan result, len(segments))
	for i := -readAhead + 1; i < len(segments); i++ {
		if next := i + readAhead - 1; next < len(segments) {
			to := make(chan result, 1)
			results[next] = to
			reading.Go(func() {
				s, err := readSegment(ctx, a.from, a.name, segments[next])
				to <- result{s, err}
			})
		}
		if i < 0 {
			continue
		}
		r := <-results[i]
		err := cmp.Or(ctx.Err(), r.err)
		if err == nil {
			err = fn(r.storedSegment)
		}
		if errors.Is(err, errStop) {
			return nil
		}
		if errors.Is(err, changes.ErrDamaged) {
			return failf(Corrupt, "%s: %w", segments[i].in(a.name), err)
		}
		if err != nil {
			return withReason(Failed, err)
		}
	}
	return nil
}

// eachRecord calls fn for the answers in a round, until it fails. errStop is no failure.
func (a stored) eachRecord(ctx context.Context, r *round, fn func(at time.Time, r *metastorepb.ChangesResponse) error) error {
	return a.eachSegment(ctx, r.segments, func(s *storedSegment) error { return s.eachRecord(a.keys, fn) })
}
