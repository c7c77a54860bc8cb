package engine

import "errors"

// WithCorruptionReporting wraps an opener so that its engines call report whenever an operation finds corrupt
// data. This lets the caller stop the member, because failing only the one request is not enough. report may
// be called repeatedly and concurrently.
//
// Defragment, ScanBounded and the reads of a Snapshot call reportLatent instead. They process whole keyspaces, and
// thereby touch blocks that nothing else needs, even those of deleted rows.
func WithCorruptionReporting(o Opener, report, reportLatent func(error)) Opener {
	return corruptionReportingOpener{o, corruptionReporter{report}, corruptionReporter{reportLatent}}
}

type corruptionReporter struct{ onCorruption func(error) }

func (g corruptionReporter) reportIfCorrupt(err error) error {
	if err != nil && errors.Is(err, ErrCorrupt) {
		g.onCorruption(err)
	}
	return err
}

type corruptionReportingOpener struct {
	Opener
	reporter, latentReporter corruptionReporter
}

func (o corruptionReportingOpener) Open(dir string) (Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &corruptionReportingEngine{e, corruptionReportingReader{e, o.reporter}, o.latentReporter}, nil
}

// corruptionReportingReader wraps an engine or a snapshot, and passes every read error that wraps ErrCorrupt
// to the reporter.
type corruptionReportingReader struct {
	reader   Reader
	reporter corruptionReporter
}

func (r corruptionReportingReader) Get(s Space, key []byte) ([]byte, bool, error) {
	v, ok, err := r.reader.Get(s, key)
	return v, ok, r.reporter.reportIfCorrupt(err)
}

func (r corruptionReportingReader) GetMany(s Space, keys, values [][]byte, mem *ScratchAllocator) (int, error) {
	n, err := r.reader.GetMany(s, keys, values, mem)
	return n, r.reporter.reportIfCorrupt(err)
}

func (r corruptionReportingReader) Scan(s Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return r.reporter.reportIfCorrupt(r.reader.Scan(s, from, to, fn))
}

type corruptionReportingEngine struct {
	engine Engine
	corruptionReportingReader
	latentReporter corruptionReporter
}

func (e *corruptionReportingEngine) Apply(b *Batch) error {
	return e.reporter.reportIfCorrupt(e.engine.Apply(b))
}
func (e *corruptionReportingEngine) Flush() error {
	return e.reporter.reportIfCorrupt(e.engine.Flush())
}
func (e *corruptionReportingEngine) FlushOverheadBytes() int64      { return e.engine.FlushOverheadBytes() }
func (e *corruptionReportingEngine) InMemory() bool                 { return e.engine.InMemory() }
func (e *corruptionReportingEngine) Size(rowBytes int64) SpaceUsage { return e.engine.Size(rowBytes) }
func (e *corruptionReportingEngine) Defragment(rowBytes int64) error {
	return e.latentReporter.reportIfCorrupt(e.engine.Defragment(rowBytes))
}
func (e *corruptionReportingEngine) Close() error { return e.engine.Close() }

func (e *corruptionReportingEngine) ScanBounded(s Space, from, to []byte, maxRows int, fn func(key, value []byte) error) ([]byte, error) {
	next, err := e.engine.ScanBounded(s, from, to, maxRows, fn)
	return next, e.latentReporter.reportIfCorrupt(err)
}

// ScrubFile reports nothing: no result depends on the file yet, so the caller decides whether to stop the member.
func (e *corruptionReportingEngine) ScrubFile(below uint64, pause func(readBytes int) error) (uint64, error) {
	return e.engine.ScrubFile(below, pause)
}

func (e *corruptionReportingEngine) ExportFiles() (FileExport, error) {
	x, err := e.engine.ExportFiles()
	return x, e.reporter.reportIfCorrupt(err)
}

func (e *corruptionReportingEngine) BulkLoad(s Space, parts ...LoadPartition) error {
	return e.reporter.reportIfCorrupt(e.engine.BulkLoad(s, parts...))
}

func (e *corruptionReportingEngine) Snapshot() (Snapshot, error) {
	s, err := e.engine.Snapshot()
	if err != nil {
		return nil, e.reporter.reportIfCorrupt(err)
	}
	return corruptionReportingSnapshot{corruptionReportingReader{s, e.latentReporter}, s}, nil
}

type corruptionReportingSnapshot struct {
	corruptionReportingReader
	snapshot Snapshot
}

func (s corruptionReportingSnapshot) Close() error { return s.snapshot.Close() }
