package pitr

import (
	"context"
	"time"
)

// ArchiverStepper runs the steps of Archiver.Run one at a time, on an injected clock. The tests of package backup use
// it to build deterministic archives from real members. It must not be used concurrently with Run.
type ArchiverStepper struct{ *Archiver }

// NewArchiverStepper returns a stepper whose archiver uses the now function as its clock, and merges every
// packSize segments into one object.
func NewArchiverStepper(c ArchiverConfig, now func() time.Time, packSize int) ArchiverStepper {
	a := NewArchiver(c)
	a.now = now
	a.segmentsPerPack = packSize
	return ArchiverStepper{a}
}

// Resume loads the archiver's state from the archive.
func (s ArchiverStepper) Resume(ctx context.Context) error { return s.resumeFromArchive(ctx) }

// NeedsBaseSnapshot reports whether a new base snapshot should start.
func (s ArchiverStepper) NeedsBaseSnapshot() bool { return s.needsNewGeneration() }

// BeginBaseSnapshot starts a new base snapshot.
func (s ArchiverStepper) BeginBaseSnapshot(ctx context.Context) { s.beginGeneration(ctx) }

// BaseSnapshotInProgress reports whether a base snapshot is in progress.
func (s ArchiverStepper) BaseSnapshotInProgress() bool { return s.feedCursor.IsReadingBaseSnapshot() }

// Poll reads one response from the source, and returns the delay before the next request.
func (s ArchiverStepper) Poll(ctx context.Context) (time.Duration, error) { return s.pollChanges(ctx) }

// BufferedBytes returns the size of the records that have not been flushed.
func (s ArchiverStepper) BufferedBytes() int { return len(s.bufferedRecords) }

// Flush uploads the buffered records as a segment.
func (s ArchiverStepper) Flush(ctx context.Context) error { return s.flushOpenSegment(ctx) }

// ForceCheckpoint makes the archiver write a checkpoint (a record of all keyspaces' positions) at the next
// opportunity. It also sets the number of segments that are merged into one object to packSize.
func (s ArchiverStepper) ForceCheckpoint(packSize int) {
	s.segmentsPerPack = packSize
	s.bytesSinceCheckpoint = packFlushThresholdBytes
}

// DeleteMergedSegments deletes the small segments that have been merged into a larger object. In production,
// a background goroutine does this.
func (s ArchiverStepper) DeleteMergedSegments(ctx context.Context) error {
	for len(s.segmentsToDeleteCh) > 0 {
		if err := s.archive.deleteSegments(ctx, <-s.segmentsToDeleteCh); err != nil {
			return err
		}
	}
	return nil
}

// Prune deletes the base snapshots and changes that have left the recovery window.
func (s ArchiverStepper) Prune(ctx context.Context) error { return s.pruneExpiredGenerations(ctx) }

// SetPollInterval changes the maximum delay between two requests.
func (s ArchiverStepper) SetPollInterval(d time.Duration) { s.pollInterval = d }
