package pitr

import (
	"context"
	"time"
)

// Stepper runs the steps of Archiver.Run one at a time, on an injected clock. The tests of package backup use
// it to build deterministic archives from real members. It must not be used concurrently with Run.
type Stepper struct{ *Archiver }

// NewStepper returns a stepper whose archiver reads the time from now and writes a pack every packSize segments.
func NewStepper(c Config, now func() time.Time, packSize int) Stepper {
	a := NewArchiver(c)
	a.now, a.segmentsPerPack = now, packSize
	return Stepper{a}
}

// Resume loads the archiver's state from the archive.
func (s Stepper) Resume(ctx context.Context) error { return s.resume(ctx) }

// BaseDue reports whether a new base snapshot should start.
func (s Stepper) BaseDue() bool { return s.isGenerationDue() }

// BeginBase starts a new base snapshot.
func (s Stepper) BeginBase(ctx context.Context) { s.beginGeneration(ctx) }

// Copying reports whether a base snapshot is in progress.
func (s Stepper) Copying() bool { return s.cursor.Copying() }

// Poll reads one response from the source, and returns the delay before the next request.
func (s Stepper) Poll(ctx context.Context) (time.Duration, error) { return s.poll(ctx) }

// BufferedBytes returns the size of the records that have not been flushed.
func (s Stepper) BufferedBytes() int { return len(s.records) }

// Flush writes the open segment.
func (s Stepper) Flush(ctx context.Context) error { return s.flush(ctx) }

// ForceCheckpoint makes the next pack start with a checkpoint, and changes the number of segments per pack.
func (s Stepper) ForceCheckpoint(packSize int) {
	s.segmentsPerPack, s.sinceCheckpointBytes = packSize, packBytes
}

// DeleteReplaced deletes the segments that packs have replaced, as the pruning goroutine does.
func (s Stepper) DeleteReplaced(ctx context.Context) error {
	for len(s.replaced) > 0 {
		if err := s.archive.deleteSegments(ctx, <-s.replaced); err != nil {
			return err
		}
	}
	return nil
}

// Prune deletes the expired generations.
func (s Stepper) Prune(ctx context.Context) error { return s.prune(ctx) }

// SetPollInterval changes the maximum delay between two requests.
func (s Stepper) SetPollInterval(d time.Duration) { s.pollInterval = d }
