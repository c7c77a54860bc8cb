package pitr

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// scanStarts returns the indexes of the objects at which a scan can start: the first object, and those that
// begin with a checkpoint.
func (r *generation) scanStarts() []int {
	starts := []int{0}
	for i, s := range r.segments {
		if i > 0 && s.hasCheckpoint {
			starts = append(starts, i)
		}
	}
	return starts
}

// scan tracks the keyspaces' positions through part of a generation, without retaining keys or values.
type scan struct {
	Query
	generation *generation
	cursor     changefeed.Cursor
	// header is the header of the segment being read.
	header *segmentHeader
	// skippedPoints reports that there may be recovery points for the query before the scanned range.
	skippedPoints bool
}

// scan reads the objects [from, to) of a generation; from must be one of its scanStarts. It calls
// onCheckpoint, if not nil, once the cursor is at the checkpoint, and fn after each response is applied to
// the cursor. Both may return errStop.
func (a Archive) scan(ctx context.Context, s *scan, from, to int, onCheckpoint func() error, fn recordFunc) error {
	return a.eachSegment(ctx, s.generation.segments[from:to], func(segment *storedSegment) error {
		first := s.header == nil
		if s.header = &segment.segmentHeader; first {
			checkpoint, err := segment.readCheckpoint(a.Identities)
			if err == nil && checkpoint != nil {
				err = s.seek(from, checkpoint)
			}
			if err == nil && onCheckpoint != nil {
				err = onCheckpoint()
			}
			if err != nil {
				return err
			}
		}
		return segment.eachRecord(a.Identities, func(at time.Time, r *metastorepb.ChangesResponse) error {
			if err := s.cursor.Add(r); err != nil {
				return err
			}
			return fn(at, r)
		})
	})
}

// seek moves the cursor to the checkpoint of the object with the given index.
func (s *scan) seek(object int, checkpoint *metastorepb.ChangesResponse) error {
	afterBase := object > s.generation.baseCompleteIndex()
	for _, k := range checkpoint.Keyspaces {
		// The archiver treats a keyspace as fully copied during a new base snapshot, because the previous
		// generation has its keys. A scan of this generation alone must not.
		k.Copied = k.Copied && (afterBase || !k.GetPosition().GetCopying())
	}
	if err := s.cursor.Add(checkpoint); err != nil {
		return err
	}
	k := s.selectKeyspace(&s.cursor)
	s.skippedPoints = afterBase || s.onlyKeyspace && k != nil && k.Complete
	return nil
}

// retryFromEarlierIndex calls try with index i. For as long as try returns again, it calls try with smaller
// indexes, down to 0.
func retryFromEarlier(i int, try func(i int) (again bool, err error)) error {
	for step := 1; ; i, step = max(i-step, 0), 2*step {
		if again, err := try(i); err != nil || !again || i == 0 {
			return err
		}
	}
}
