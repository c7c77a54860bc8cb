package engine

import "errors"

// ReportCorruption wraps an opener so that its engines call report whenever an operation finds corrupt data.
// Failing the request is not enough in that case: the member must stop. report may be called repeatedly and
// concurrently.
func ReportCorruption(o Opener, report func(error)) Opener {
	return guardedOpener{o, guard{report}}
}

type guard struct{ report func(error) }

func (g guard) check(err error) error {
	if err != nil && errors.Is(err, ErrCorrupt) {
		g.report(err)
	}
	return err
}

type guardedOpener struct {
	Opener
	guard guard
}

func (o guardedOpener) Open(dir string) (Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &guardedEngine{e, guardedReader{e, o.guard}}, nil
}

// guardedReader reports the corruption errors of an engine or a snapshot.
type guardedReader struct {
	r     Reader
	guard guard
}

func (r guardedReader) Get(s Space, key []byte) ([]byte, bool, error) {
	v, ok, err := r.r.Get(s, key)
	return v, ok, r.guard.check(err)
}

func (r guardedReader) GetMany(s Space, keys, values [][]byte, mem *Scratch) (int, error) {
	n, err := r.r.GetMany(s, keys, values, mem)
	return n, r.guard.check(err)
}

func (r guardedReader) Scan(s Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return r.guard.check(r.r.Scan(s, from, to, fn))
}

type guardedEngine struct {
	e Engine
	guardedReader
}

func (e *guardedEngine) Apply(b *Batch) error     { return e.guard.check(e.e.Apply(b)) }
func (e *guardedEngine) Flush() error             { return e.guard.check(e.e.Flush()) }
func (e *guardedEngine) FlushCostBytes() int64    { return e.e.FlushCostBytes() }
func (e *guardedEngine) InMemory() bool           { return e.e.InMemory() }
func (e *guardedEngine) Size(rowBytes int64) Size { return e.e.Size(rowBytes) }
func (e *guardedEngine) Defragment(rowBytes int64) error {
	return e.guard.check(e.e.Defragment(rowBytes))
}
func (e *guardedEngine) Close() error { return e.e.Close() }

func (e *guardedEngine) ScanStep(s Space, from, to []byte, maxRows int, fn func(key, value []byte) error) ([]byte, error) {
	next, err := e.e.ScanStep(s, from, to, maxRows, fn)
	return next, e.guard.check(err)
}

func (e *guardedEngine) Load(s Space, parts ...Part) error {
	return e.guard.check(e.e.Load(s, parts...))
}

func (e *guardedEngine) Snapshot() (Snapshot, error) {
	s, err := e.e.Snapshot()
	if err != nil {
		return nil, e.guard.check(err)
	}
	return guardedSnapshot{guardedReader{s, e.guard}, s}, nil
}

type guardedSnapshot struct {
	guardedReader
	s Snapshot
}

func (s guardedSnapshot) Close() error { return s.s.Close() }
