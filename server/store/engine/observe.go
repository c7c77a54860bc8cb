package engine

import (
	"sync"
	"time"
)

// Observer is notified of engine operations and their durations. Its methods are called concurrently, and
// synchronously with the operation.
type Observer interface {
	// Applied is called after each Apply.
	Applied(duration time.Duration)
	// DefragmentBegins and DefragmentEnds are called before and after each Defragment.
	DefragmentBegins()
	DefragmentEnds(duration time.Duration)
	// SnapshotOpened and SnapshotClosed are called once for each snapshot.
	SnapshotOpened()
	SnapshotClosed()
}

// Observe wraps an opener so that its engines report their operations to o. Reads are not reported, so they
// have no overhead.
func Observe(opener Opener, o Observer) Opener { return observedOpener{opener, o} }

type observedOpener struct {
	Opener
	o Observer
}

func (o observedOpener) Open(dir string) (Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return observedEngine{e, o.o}, nil
}

type observedEngine struct {
	Engine
	o Observer
}

func (e observedEngine) Apply(b *Batch) error {
	start := time.Now()
	err := e.Engine.Apply(b)
	e.o.Applied(time.Since(start))
	return err
}

func (e observedEngine) Defragment(rowBytes int64) error {
	e.o.DefragmentBegins()
	start := time.Now()
	err := e.Engine.Defragment(rowBytes)
	e.o.DefragmentEnds(time.Since(start))
	return err
}

func (e observedEngine) Snapshot() (Snapshot, error) {
	s, err := e.Engine.Snapshot()
	if err != nil {
		return nil, err
	}
	e.o.SnapshotOpened()
	return &observedSnapshot{Snapshot: s, o: e.o}, nil
}

type observedSnapshot struct {
	Snapshot
	o    Observer
	once sync.Once
}

func (s *observedSnapshot) Close() error {
	s.once.Do(s.o.SnapshotClosed)
	return s.Snapshot.Close()
}
