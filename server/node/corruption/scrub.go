package corruption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

const (
	// scrubInterval is the time from the start of one pass over all files to the start of the next.
	scrubInterval = 24 * time.Hour
	// scrubBytesPerSecond limits a pass to a small part of a disk's bandwidth. It covers 675 GiB in a day.
	scrubBytesPerSecond = 8 << 20
	// scrubStartDelay leaves the disk to a member that is catching up after its start.
	scrubStartDelay = 30 * time.Second
	// scrubRetryDelay is the pause after a file could not be read.
	scrubRetryDelay = time.Minute
	// maxScrubAttempts is how often a file is tried before the scrub moves on, so that it cannot hide the others.
	maxScrubAttempts = 3
)

// ScrubbedEngine is the part of engine.Engine that a Scrubber uses.
type ScrubbedEngine interface {
	ScrubFile(below uint64, pause func(readBytes int) error) (number uint64, err error)
}

// ScrubObserver receives the progress of a Scrubber, for metrics.
type ScrubObserver interface {
	// ScrubRead reports bytes that were read.
	ScrubRead(sizeBytes int)
	// ScrubFailed reports a file that cannot be read. A corrupt one is reported to Scrubber.OnCorruption.
	ScrubFailed()
	// ScrubCompleted reports when the last pass completed, which may have been before a restart.
	ScrubCompleted(at time.Time)
}

// Scrubber verifies the checksums of all engine files once a day, because nothing else reads cold rows. It
// saves its position after each file, so a restart repeats at most one.
//
// A pass visits the files of each engine from the newest to the oldest, so it ends however fast new files are
// written. Those are left for the next pass.
type Scrubber struct {
	DataDir *datadir.Dir
	// Engines returns the current engine of each Raft group.
	Engines func() map[state.GroupID]ScrubbedEngine
	// OnCorruption is called for each corrupt file before the position moves past it, so a crash loses no finding.
	OnCorruption func(error)
	Observer     ScrubObserver
	Logger       *slog.Logger
}

// Run scrubs until ctx is canceled.
func (s *Scrubber) Run(ctx context.Context) {
	p, err := s.DataDir.ReadScrubProgress()
	if err != nil {
		s.Logger.Warn("restarting the scrub from the beginning", "error", err)
	}
	if !p.CompletedAt.IsZero() {
		s.Observer.ScrubCompleted(p.CompletedAt)
	}
	for delay, attempts := scrubStartDelay, 0; sleep(ctx, max(delay, timeUntilDue(p))) == nil; {
		next := p
		err := s.scrubNextFile(ctx, &next)
		delay = scrubRetryDelay
		interrupted := ctx.Err() != nil || errors.Is(err, engine.ErrClosed) // a Raft snapshot replaces the engine
		if err != nil && interrupted {
			continue
		}
		isCorrupt := errors.Is(err, engine.ErrCorrupt)
		if attempts++; err != nil && !isCorrupt && attempts < maxScrubAttempts {
			s.Logger.Warn("scrub failed; will retry", "error", err)
			continue
		}
		if err != nil {
			s.Logger.Error("scrub found a file that is corrupt or cannot be read", "error", err)
		}
		if isCorrupt {
			s.OnCorruption(err)
		} else if err != nil {
			s.Observer.ScrubFailed()
		}
		p = next
		delay = 0
		attempts = 0
		if err := s.DataDir.WriteScrubProgress(p); err != nil {
			s.Logger.Warn("failed to save the position of the scrub", "error", err)
		}
	}
}

// scrubNextFile verifies the file after position p and advances p, even if it fails. It starts and completes passes
// as needed.
func (s *Scrubber) scrubNextFile(ctx context.Context, p *datadir.ScrubProgress) error {
	if p.Group == 0 {
		p.StartedAt = time.Now()
		p.Group = state.FirstGroup
		p.BelowFile = math.MaxUint64
	}
	pause := func(readBytes int) error {
		s.Observer.ScrubRead(readBytes)
		return sleep(ctx, time.Duration(readBytes)*time.Second/scrubBytesPerSecond)
	}
	engines := s.Engines()
	for _, id := range slices.Sorted(maps.Keys(engines)) {
		if id < p.Group {
			continue
		}
		if id > p.Group {
			p.Group = id
			p.BelowFile = math.MaxUint64
		}
		number, err := engines[id].ScrubFile(p.BelowFile, pause)
		if p.BelowFile = number; err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
		if number != 0 {
			return nil
		}
	}
	*p = datadir.ScrubProgress{StartedAt: p.StartedAt, CompletedAt: time.Now()}
	s.Observer.ScrubCompleted(p.CompletedAt)
	s.Logger.Info("scrub completed", "started", p.StartedAt)
	return nil
}

// timeUntilDue returns how long to wait before the next file. A start time in the future means that the clock
// was set back, which must not suspend the scrub.
func timeUntilDue(p datadir.ScrubProgress) time.Duration {
	elapsed := time.Since(p.StartedAt)
	if p.Group != 0 || elapsed < 0 {
		return 0
	}
	return scrubInterval - elapsed
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}
