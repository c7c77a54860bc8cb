package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// failingEngine returns the same error from every call.
type failingEngine struct{ err error }

func (f failingEngine) Get(Space, []byte) ([]byte, bool, error) { return nil, false, f.err }
func (f failingEngine) GetMany(Space, [][]byte, [][]byte, *ScratchAllocator) (int, error) {
	return 0, f.err
}
func (f failingEngine) Apply(*Batch) error          { return f.err }
func (f failingEngine) Flush() error                { return f.err }
func (f failingEngine) FlushOverheadBytes() int64   { return 0 }
func (f failingEngine) InMemory() bool              { return false }
func (f failingEngine) Size(int64) SpaceUsage       { return SpaceUsage{} }
func (f failingEngine) Defragment(int64) error      { return f.err }
func (f failingEngine) Close() error                { return nil }
func (f failingEngine) Snapshot() (Snapshot, error) { return f, nil }
func (f failingEngine) Name() string                { return "failing" }
func (f failingEngine) Open(string) (Engine, error) { return f, nil }
func (f failingEngine) BulkLoad(Space, ...LoadPartition) error {
	return f.err
}
func (f failingEngine) Scan(Space, []byte, []byte, func(key, value []byte) (bool, error)) error {
	return f.err
}

func (f failingEngine) ScanBounded(Space, []byte, []byte, int, func(key, value []byte) error) ([]byte, error) {
	return nil, f.err
}

func (f failingEngine) ScrubFile(uint64, func(int) error) (uint64, error) { return 0, f.err }
func (f failingEngine) ExportFiles() (FileExport, error)                  { return nil, f.err }
func (f failingEngine) FileFormat() string                                { return "" }
func (f failingEngine) VerifyFile(string) error                           { return f.err }

// Corruption found by any read or write is reported. Other errors are only returned.
func TestReportCorruption(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{{fmt.Errorf("block 7: %w", ErrCorrupt), 1}, {errors.New("no memory"), 0}, {nil, 0}} {
		var reported, latent int
		countIn := func(count *int) func(error) {
			return func(err error) {
				if !errors.Is(err, c.err) {
					t.Errorf("told of %v instead of %v", err, c.err)
				}
				*count++
			}
		}
		e, err := WithCorruptionReporting(failingEngine{c.err}, countIn(&reported), countIn(&latent)).Open("")
		if err != nil {
			t.Fatal(err)
		}
		snap, err := e.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		for name, call := range map[string]func() error{
			"get":         func() error { _, _, err := e.Get(MetaSpace, nil); return err },
			"get many":    func() error { _, err := e.GetMany(MetaSpace, nil, nil, nil); return err },
			"scan":        func() error { return e.Scan(MetaSpace, nil, nil, nil) },
			"scan step":   func() error { _, err := e.ScanBounded(MetaSpace, nil, nil, 1, nil); return err },
			"apply":       func() error { return e.Apply(nil) },
			"load":        func() error { return e.BulkLoad(MetaSpace, nil) },
			"export":      func() error { _, err := e.ExportFiles(); return err },
			"flush":       e.Flush,
			"defragment":  func() error { return e.Defragment(0) },
			"frozen get":  func() error { _, _, err := snap.Get(MetaSpace, nil); return err },
			"frozen scan": func() error { return snap.Scan(MetaSpace, nil, nil, nil) },
		} {
			reported, latent = 0, 0
			want, wantLatent := c.want, 0
			if strings.HasPrefix(name, "frozen") || name == "defragment" || name == "scan step" {
				want, wantLatent = 0, c.want
			}
			if err := call(); !errors.Is(err, c.err) || reported != want || latent != wantLatent {
				t.Errorf("%s with %v: got %v, %d reports and %d latent ones, want %d and %d",
					name, c.err, err, reported, latent, want, wantLatent)
			}
		}
	}
}
