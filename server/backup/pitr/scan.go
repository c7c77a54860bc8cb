package pitr

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// scanStartIndexes returns the indexes of the objects at which a scan can start: the first object, and those that
// begin with a checkpoint.
func (r *archiveGeneration) scanStartIndexes() []int {
	starts := []int{0}
	for i, s := range r.segments {
		if i > 0 && s.hasCheckpoint {
			starts = append(starts, i)
		}
	}
	return starts
}

// generationScan tracks the keyspaces' positions through part of a generation, without retaining keys or values.
type generationScan struct {
	RecoveryQuery
	generation *archiveGeneration
	feedCursor changefeed.Cursor
	// currentSegmentHeader is the header of the segment being read.
	currentSegmentHeader *segmentHeader
	// mayHaveSkippedPoints reports that there may be recovery points for the query before the scanned range.
	mayHaveSkippedPoints bool
}

// scanObjects reads the objects [from, to) of a generation; from must be one of its scanStartIndexes. It calls
// onCheckpoint, if not nil, once the cursor is at the checkpoint, and fn after each response is applied to
// the cursor. Both may return errStopIteration.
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

// seekToCheckpoint moves the cursor to the checkpoint of the object with the given index.
func (s *generationScan) seekToCheckpoint(object int, checkpoint *metastorepb.ChangesResponse) error {
	afterBase := object > s.generation.baseSnapshotEndIndex()
	for _, k := range checkpoint.Keyspaces {
		// The archiver treats a keyspace as fully copied during a new base snapshot, because the previous
		// generation has its keys. A scan of this generation alone must not.
		k.Copied = k.Copied && (afterBase || !k.GetPosition().GetCopying())
	}
	if err := s.feedCursor.ApplyResponse(checkpoint); err != nil {
		return err
	}
	k := s.selectKeyspace(&s.feedCursor)
	s.mayHaveSkippedPoints = afterBase || s.onlySelectedKeyspace && k != nil && k.HasAllKeys
	return nil
}

// retryFromEarlierIndex calls try with index i. For as long as try returns again, it calls try with smaller
// indexes, down to 0.
func retryFromEarlierIndex(i int, try func(i int) (again bool, err error)) error {
	for step := 1; ; i, step = max(i-step, 0), 2*step {
		if again, err := try(i); err != nil || !again || i == 0 {
			return err
		}
	}
}
