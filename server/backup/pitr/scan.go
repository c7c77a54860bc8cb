package pitr

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// scanStartIndexes returns the indexes of the objects at which a scan can start: the first object, and those
// that begin with a checkpoint (a record of all keyspaces' positions).
func (r *archiveGeneration) scanStartIndexes() []int {
	starts := []int{0}
	for i, s := range r.segments {
		if i > 0 && s.hasCheckpoint {
			starts = append(starts, i)
		}
	}
	return starts
}

// generationScan follows the keyspaces' change feed positions through consecutive archive objects, without
// retaining keys or values.
type generationScan struct {
	RecoveryQuery
	generation *archiveGeneration
	feedCursor changefeed.Cursor
	// currentSegmentHeader is the header of the segment being read.
	currentSegmentHeader *segmentHeader
	// mayHaveSkippedPoints is true if the objects before the start of the scan may contain recovery points
	// that satisfy the query.
	mayHaveSkippedPoints bool
}

// scanObjects reads the objects with indexes [from, to) of s.generation; from must be one of its
// scanStartIndexes. It first moves s.feedCursor to the checkpoint at the start of that object, and calls
// onCheckpoint if it is not nil. It then applies each archived response to the cursor and calls fn. Both
// callbacks may return errStopIteration.
func (a Archive) scanObjects(ctx context.Context, s *generationScan, from, to int, onCheckpoint func() error, fn recordVisitor) error {
	return a.forEachSegment(ctx, s.generation.segments[from:to], func(segment *storedSegment) error {
		first := s.currentSegmentHeader == nil
		if s.currentSegmentHeader = &segment.segmentHeader; first {
			checkpoint, err := segment.readCheckpoint(a.AgeIdentities)
			if err == nil && checkpoint != nil {
				err = s.seekToCheckpoint(from, checkpoint)
			}
			if err == nil && onCheckpoint != nil {
				err = onCheckpoint()
			}
			if err != nil {
				return err
			}
		}
		return segment.forEachRecord(a.AgeIdentities, func(at time.Time, r *metastorepb.ChangesResponse) error {
			if err := s.feedCursor.ApplyResponse(r); err != nil {
				return err
			}
			return fn(at, r)
		})
	})
}

// seekToCheckpoint sets the scan's cursor to the keyspace positions in checkpoint, which is the first record
// of the object with the given index.
func (s *generationScan) seekToCheckpoint(object int, checkpoint *metastorepb.ChangesResponse) error {
	afterBase := object > s.generation.baseSnapshotEndIndex()
	for _, k := range checkpoint.Keyspaces {
		// While a new base snapshot is in progress, the checkpoint still marks a keyspace as fully copied,
		// because the previous base snapshot has its keys. This scan does not read the previous one, so clear
		// the mark.
		k.Copied = k.Copied && (afterBase || !k.GetPosition().GetCopying())
	}
	if err := s.feedCursor.ApplyResponse(checkpoint); err != nil {
		return err
	}
	k := s.selectKeyspace(&s.feedCursor)
	s.mayHaveSkippedPoints = afterBase || s.onlySelectedKeyspace && k != nil && k.HasAllKeys
	return nil
}

// retryFromEarlierIndex calls try with index i. While try returns again == true, it repeats the call with
// smaller indexes, doubling the step each time, down to 0.
func retryFromEarlierIndex(i int, try func(i int) (again bool, err error)) error {
	for step := 1; ; i, step = max(i-step, 0), 2*step {
		if again, err := try(i); err != nil || !again || i == 0 {
			return err
		}
	}
}
