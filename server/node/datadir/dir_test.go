package datadir

import (
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// RemovePartialData removes what an interrupted restore or first start has left for all Raft groups, and
// nothing else.
func TestClearRemovesAllEngines(t *testing.T) {
	d := &Dir{fs: memdisk.New(1), path: "data"}
	for _, n := range []string{"log", "engine", "engine-2", "engine-17", "engine-old", "fixtures", "lost+found"} {
		if err := d.fs.MkdirAll("data/" + n + "/1"); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.RemovePartialData(); err != nil {
		t.Fatal(err)
	}
	if left, err := d.fs.List("data"); err != nil || !slices.Equal(left, []string{"engine-old", "fixtures", "lost+found"}) {
		t.Errorf("left are %v, %v", left, err)
	}
}

// A new member starts if scripts have put other files in its data directory, but not if it contains data.
func TestDataDirHoldsOtherFiles(t *testing.T) {
	for _, c := range []struct {
		file string
		says string
	}{
		{"version.txt", ""},
		{"certs/server.crt", ""},
		{"engine/1/dump", "no MetaStore marker"},
		{"member/wal/0.wal", "no MetaStore marker"},
		{"tmp/mine", "no MetaStore marker"},
		{"default/MARKER", `its subdirectory "default" is a data directory`},
		{"default/member/snap/db", `its subdirectory "default" is a data directory`},
	} {
		f := memdisk.New(1)
		dir, name := path.Split("data/" + c.file)
		if err := errors.Join(f.MkdirAll(path.Clean(dir)), disk.WriteFileAtomic(f, path.Clean(dir), name, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		d, err := Open(f, "data")
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("beside %s: %v; want %q", c.file, err, c.says)
		}
		if err == nil {
			err = d.Close()
		}
		if c.says == "" && err != nil {
			t.Error(err)
		}
	}
}

func TestCleanupKeepsFilesOfUsers(t *testing.T) {
	d := &Dir{fs: memdisk.New(1), path: "data"}
	files := map[string]bool{"tmp/import-12.db": false, "tmp/snapshot.db": true, "tmp/restored/MARKER": true, "member/snap/db": true}
	for file := range files {
		dir := path.Join("data", path.Dir(file))
		if err := errors.Join(d.fs.MkdirAll(dir), disk.WriteFileAtomic(d.fs, dir, path.Base(file), []byte("x"))); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(d.RemoveTempFiles(), d.AbortRestore()); err != nil {
		t.Fatal(err)
	}
	for file, kept := range files {
		if _, err := disk.ReadFile(d.fs, "data/"+file, 1); (err == nil) != kept {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// beforeLock is a file system that runs a function just before it takes a file lock.
type beforeLock struct {
	disk.FS
	run func()
}

func (f beforeLock) Lock(name string) (io.Closer, error) {
	f.run()
	return f.FS.Lock(name)
}

func TestRestoreDoesNotOverwriteConcurrentOne(t *testing.T) {
	other := &Dir{fs: memdisk.New(1), path: "data"}
	_, err := OpenForRestore(beforeLock{other.fs, func() {
		if err := other.WriteMetadata(MemberMetadata{FeatureLevel: 1, IsInitialized: true}); err != nil {
			t.Fatal(err)
		}
	}}, "data")
	if err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("got %v", err)
	}
}
