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

// generationScan holds the state of a sequential read through an archive's objects. It tracks only each
// keyspace's change feed position, and discards keys and values.
type generationScan struct {
	RecoveryQuery
	generation *archiveGeneration
	feedCursor changefeed.Cursor
	// currentSegmentHeader is the header of the segment being read.
	currentSegmentHeader *segmentHeader
	// mayHaveSkippedRecoveryPoints is true if the scan started partway through the generation, so that a
	// matching recovery point may lie in the earlier, unread objects.
	mayHaveSkippedRecoveryPoints bool
}

// scanObjects calls fn for each change feed response in the objects s.generation.segments[from:to], after
// applying the response to s.feedCursor. The from index must be one returned by scanStartIndexes.
//
// Before the first response, it initializes s.feedCursor from the first object's checkpoint, and calls
// onCheckpoint if that is not nil. Either callback can return errStopIteration to stop the scan.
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
		// While a new base snapshot is in progress, the Copied flag may still refer to the previous base
		// snapshot. This scan does not read that snapshot, so clear the flag.
		if !afterBase && k.GetPosition().GetCopying() {
			k.Copied = false
		}
	}
	if err := s.feedCursor.ApplyResponse(checkpoint); err != nil {
		return err
	}
	k := s.selectKeyspace(&s.feedCursor)
	selectedIsComplete := s.onlySelectedKeyspace && k != nil && k.HasReceivedAllKeys
	s.mayHaveSkippedRecoveryPoints = afterBase || selectedIsComplete
	return nil
}

// retryWithDecreasingIndex calls try(i), try(i-1), try(i-3) and so on, doubling the step each time. It stops
// when try returns false or an error, or after try(0).
func retryWithDecreasingIndex(i int, try func(i int) (again bool, err error)) error {
	for step := 1; ; i, step = max(i-step, 0), 2*step {
		if again, err := try(i); err != nil || !again || i == 0 {
			return err
		}
	}
}
