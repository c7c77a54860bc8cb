package engine

import (
	"sync"
	"time"
)

// Observer is notified of engine operations and their durations. Its methods are called concurrently, and
// synchronously with the operation.
type Observer interface {
	// BatchApplied is called after each Apply.
	BatchApplied(duration time.Duration)
	// DefragmentStarted and DefragmentFinished are called before and after each Defragment.
	DefragmentStarted()
	DefragmentFinished(duration time.Duration)
	// SnapshotOpened and SnapshotClosed are called once for each snapshot.
	SnapshotOpened()
	SnapshotClosed()
}

// WithObserver wraps an opener so that its engines report their operations to o. Reads are not reported, so
// observing does not slow them down.
func WithObserver(opener Opener, o Observer) Opener { return observedOpener{opener, o} }

type observedOpener struct {
	Opener
	observer Observer
}

func (o observedOpener) Open(dir string) (Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return observedEngine{e, o.observer}, nil
}

type observedEngine struct {
	Engine
	observer Observer
}

func (e observedEngine) Apply(b *Batch) error {
	start := time.Now()
	err := e.Engine.Apply(b)
	e.observer.BatchApplied(time.Since(start))
	return err
}

func (e observedEngine) Defragment(rowBytes int64) error {
	e.observer.DefragmentStarted()
	start := time.Now()
	err := e.Engine.Defragment(rowBytes)
	e.observer.DefragmentFinished(time.Since(start))
	return err
}

func (e observedEngine) Snapshot() (Snapshot, error) {
	s, err := e.Engine.Snapshot()
	if err != nil {
		return nil, err
	}
	e.observer.SnapshotOpened()
	return &observedSnapshot{Snapshot: s, observer: e.observer}, nil
}

type observedSnapshot struct {
	Snapshot
	observer  Observer
	closeOnce sync.Once
}

func (s *observedSnapshot) Close() error {
	s.closeOnce.Do(s.observer.SnapshotClosed)
	return s.Snapshot.Close()
}
