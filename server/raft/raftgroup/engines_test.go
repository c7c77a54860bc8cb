package raftgroup

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

func mark(t *testing.T, e engine.Engine, s string) {
	t.Helper()
	b := engine.NewBatch()
	b.Put(engine.MetaSpace, []byte("mark"), []byte(s))
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
	if err := e.Flush(); err != nil {
		t.Fatal(err)
	}
}

func marked(t *testing.T, e engine.Engine) string {
	t.Helper()
	v, _, err := e.Get(engine.MetaSpace, []byte("mark"))
	if err != nil {
		t.Fatal(err)
	}
	return string(v)
}

// An import takes effect at Activate and not earlier, even if the process crashes at that moment. The next
// startup removes the other engine.
func TestEnginesImport(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "engine")
	opener := memory.Opener{FS: disk.OS()}
	reopen := func() (*Engines, engine.Engine) {
		t.Helper()
		es, e, err := OpenEngines(disk.OS(), dir, opener)
		if err != nil {
			t.Fatal(err)
		}
		return es, e
	}
	es, e := reopen()
	mark(t, e, "old")
	imp, err := es.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	mark(t, imp.Engine, "new")

	es, e = reopen()
	if got := marked(t, e); got != "old" {
		t.Fatalf("before Adopt the engine in use is %q", got)
	}
	names, err := disk.OS().List(dir)
	if err != nil || !slices.Equal(names, []string{"1", "CURRENT"}) {
		t.Fatalf("an unfinished import was left: %q, %v", names, err)
	}
	if imp, err = es.BeginImport(); err != nil {
		t.Fatal(err)
	}
	mark(t, imp.Engine, "new")
	if err := imp.Activate(); err != nil {
		t.Fatal(err)
	}

	_, e = reopen()
	if got := marked(t, e); got != "new" {
		t.Fatalf("after Adopt the engine in use is %q", got)
	}
}

// ownDirOnlyFS simulates an engine that syncs only its own directory. The memory engine would also sync the
// parent directory when it opens.
type ownDirOnlyFS struct{ *memdisk.FS }

func (f ownDirOnlyFS) SyncDir(dir string) error {
	if dir == "engine" {
		return nil
	}
	return f.FS.SyncDir(dir)
}

// If any single bit of CURRENT is flipped, no wrong engine is opened, and none is removed. The
// same holds for a CURRENT from the first versions, which has no checksum.
func TestEnginesRejectCorruptCurrent(t *testing.T) {
	for _, content := range []string{"", "3\n"} {
		f := memdisk.New(1)
		if err := f.MkdirAll("engine"); err != nil {
			t.Fatal(err)
		}
		es, e, err := OpenEngines(f, "engine", memory.Opener{FS: f})
		if err != nil {
			t.Fatal(err)
		}
		mark(t, e, "old")
		for range 2 {
			imp, err := es.BeginImport()
			if err != nil {
				t.Fatal(err)
			}
			mark(t, imp.Engine, "new")
			if err := errors.Join(imp.Activate(), es.RemoveReplacedEngines()); err != nil {
				t.Fatal(err)
			}
		}
		if content == "" {
			b, err := disk.ReadFile(f, "engine/CURRENT", 64)
			if err != nil {
				t.Fatal(err)
			}
			content = string(b)
		}
		for bit := range int64(8 * len(content)) {
			c := f.Clone(1)
			if err := disk.WriteFileAtomic(c, "engine", "CURRENT", []byte(content)); err != nil {
				t.Fatal(err)
			}
			if err := c.FlipBit("engine/CURRENT", bit); err != nil {
				t.Fatal(err)
			}
			_, _, err := OpenEngines(c, "engine", memory.Opener{FS: c})
			if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), "engine/CURRENT: offset 0") {
				t.Errorf("a flip of bit %d of %q: %v", bit, content, err)
			}
			names, err := c.List("engine")
			if err != nil || !slices.Contains(names, "3") {
				t.Errorf("after a flip of bit %d of %q: %v, %v", bit, content, names, err)
			}
		}
	}
}

// A process that is killed in Activate, between renaming CURRENT and syncing its directory, may find the new
// engine at the next startup. From then on that engine stays current, even after a power failure.
func TestInterruptedActivateIsDurable(t *testing.T) {
	for seed := range uint64(30) {
		f := memdisk.New(seed)
		opener := memory.Opener{FS: ownDirOnlyFS{f}}
		es, e, err := OpenEngines(f, "engine", opener)
		if err := errors.Join(err, f.SyncDir(".")); err != nil {
			t.Fatal(err)
		}
		mark(t, e, "old")
		imp, err := es.BeginImport()
		if err != nil {
			t.Fatal(err)
		}
		mark(t, imp.Engine, "new")
		// Activate syncs the directory, then the file CURRENT, and then the directory again. Fail the third
		// sync.
		f.FailSyncAfter(2)
		if err := imp.Activate(); err == nil {
			t.Fatal("the last sync of Adopt succeeds, so that this tests nothing")
		}
		if _, e, err = OpenEngines(f, "engine", opener); err != nil {
			t.Fatal(err)
		}
		if got := marked(t, e); got != "new" {
			t.Fatalf("after the cut-off Adopt the engine in use is %q", got)
		}
		f.Crash()
		if _, e, err = OpenEngines(f, "engine", opener); err != nil {
			t.Fatal(err)
		}
		if got := marked(t, e); got != "new" {
			t.Fatalf("seed %d: after a power cut the engine in use is %q again", seed, got)
		}
	}
}

// undeletableFS is a file system on which no directory can be removed.
type undeletableFS struct{ *memdisk.FS }

var errBusy = errors.New("device or resource busy")

func (undeletableFS) RemoveAll(string) error { return errBusy }

// A member starts even if it cannot remove an incomplete import, and the next import does not reuse that
// directory.
func TestEnginesOpenWithUnremovableImport(t *testing.T) {
	f := memdisk.New(1)
	opener := memory.Opener{FS: f}
	es, e, err := OpenEngines(f, "engine", opener)
	if err != nil {
		t.Fatal(err)
	}
	mark(t, e, "old")
	for range 2 {
		imp, err := es.BeginImport()
		if err != nil {
			t.Fatal(err)
		}
		mark(t, imp.Engine, "unfinished")
	}
	if es, e, err = OpenEngines(undeletableFS{f}, "engine", opener); err != nil {
		t.Fatal(err)
	}
	if got := marked(t, e); got != "old" || !errors.Is(es.CleanupErr, errBusy) {
		t.Errorf("the engine in use is %q, not removed: %v", got, es.CleanupErr)
	}
	imp, err := es.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	if got := marked(t, imp.Engine); got != "" {
		t.Errorf("the next import begins with data that are %q", got)
	}
}
