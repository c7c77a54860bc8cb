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
)

// ScrubbedEngine is the part of engine.Engine that a Scrubber uses.
type ScrubbedEngine interface {
	ScrubFile(below uint64, pause func(readBytes int) error) (number uint64, err error)
}

// ScrubObserver receives the progress of a Scrubber, for metrics.
type ScrubObserver interface {
	// ScrubRead reports bytes that were read.
	ScrubRead(sizeBytes int)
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
	// Engines returns the current engine of each Raft group. The engines stop the member if they are corrupt.
	Engines  func() map[state.GroupID]ScrubbedEngine
	Observer ScrubObserver
	Logger   *slog.Logger
}

// Run scrubs until ctx is canceled or corruption is found.
func (s *Scrubber) Run(ctx context.Context) {
	p, err := s.DataDir.ReadScrubProgress()
	if err != nil {
		s.Logger.Warn("restarting the scrub from the beginning", "error", err)
	}
	if !p.CompletedAt.IsZero() {
		s.Observer.ScrubCompleted(p.CompletedAt)
	}
	for delay := scrubStartDelay; sleep(ctx, max(delay, timeUntilDue(p))) == nil; {
		err := s.scrubNextFile(ctx, &p)
		if err != nil && !errors.Is(err, engine.ErrCorrupt) {
			if ctx.Err() == nil && !errors.Is(err, engine.ErrClosed) { // a Raft snapshot replaces the engine
				s.Logger.Warn("scrub failed; will retry", "error", err)
			}
			delay = scrubRetryDelay
			continue
		}
		// The position also moves past a corrupt file. A person who starts the member anyway to rescue its data
		// then has until the next pass.
		if err := s.DataDir.WriteScrubProgress(p); err != nil {
			s.Logger.Warn("failed to save the position of the scrub", "error", err)
		}
		if err != nil {
			return
		}
		delay = 0
	}
}

// scrubNextFile verifies the file after position p and advances p. It starts and completes passes as needed.
func (s *Scrubber) scrubNextFile(ctx context.Context, p *datadir.ScrubProgress) error {
	if p.Group == 0 {
		p.StartedAt, p.Group, p.BelowFile = time.Now(), state.FirstGroup, math.MaxUint64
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
			p.Group, p.BelowFile = id, math.MaxUint64
		}
		number, err := engines[id].ScrubFile(p.BelowFile, pause)
		if err != nil && !errors.Is(err, engine.ErrCorrupt) {
			return fmt.Errorf("group %d: %w", id, err)
		}
		if number != 0 || err != nil {
			p.BelowFile = number
			return err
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
