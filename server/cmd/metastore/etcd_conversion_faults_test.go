package main

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// failingFS fails once it has created or renamed a number of files and directories.
type failingFS struct {
	disk.FS
	remaining atomic.Int64
	// isKill makes removals fail too, so that nothing is cleaned up. Otherwise, the disk is only full.
	isKill bool
}

func (f *failingFS) change(do func() error) error {
	if f.remaining.Add(-1) < 0 {
		return syscall.ENOSPC
	}
	return do()
}

func (f *failingFS) Create(name string) (file disk.File, err error) {
	err = f.change(func() error {
		file, err = f.FS.Create(name)
		return err
	})
	return file, err
}

func (f *failingFS) MkdirAll(dir string) error {
	return f.change(func() error { return f.FS.MkdirAll(dir) })
}

func (f *failingFS) Rename(from, to string) error {
	return f.change(func() error { return f.FS.Rename(from, to) })
}

func (f *failingFS) Remove(name string) error { return f.RemoveAll(name) }

func (f *failingFS) RemoveAll(name string) error {
	if f.isKill && f.remaining.Load() < 0 {
		return syscall.EIO
	}
	return f.FS.RemoveAll(name)
}

func TestConversionSurvivesAFailureAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, isKill := range []bool{true, false} {
		t.Run(fmt.Sprint("kill=", isKill), func(t *testing.T) {
			t.Parallel()
			m := newMemberCalledEtcd(t, config.EngineMemory)
			// The directory also has MetaStore data, so that the steps include moving that aside.
			startAndConnect(m)
			m.Terminate()
			restoreWithEtcdLibrary(m, m.Dir+".new", "")
			parent := filepath.Dir(m.Dir)
			runInDir(t, parent, "rm -r etcd/member && mv etcd.new/member etcd && mv etcd template")
			database, err := os.ReadFile(filepath.Join(parent, "template/member/snap/db"))
			mustSucceed(t, err)

			c := config.Default()
			c.DataDir = m.Dir
			c.StorageEngine = m.Engine
			c.ConvertEtcdData = true
			c.Logger = slog.New(slog.DiscardHandler)
			failedAfterCommit := false
			for steps := int64(0); ; steps++ {
				runInDir(t, parent, "rm -rf etcd && cp -Rl template etcd")
				f := &failingFS{FS: disk.OS(), isKill: isKill}
				f.remaining.Store(steps)
				if storage.ConvertEtcdDataDir(t.Context(), f, c) == nil {
					break
				}
				if datadir.HasEtcdDatabase(disk.OS(), m.Dir) {
					wantEtcdDataDir(t, m.Dir, database)
				} else {
					failedAfterCommit = true
					runInDir(t, m.Dir, "grep -q MetaStore member/snap/db")
				}
				wantKeyCount(t, startAndConnect(m), recordedKey, 1)
				m.Kill()
				originals, err := filepath.Glob(filepath.Join(m.Dir, "replaced/etcd-*"))
				if err != nil || len(originals) != 1 {
					t.Fatalf("after %d steps, the originals are %v, %v", steps, originals, err)
				}
				wantEtcdDataDir(t, originals[0], database)
				runInDir(t, m.Dir, "ls replaced/*/MARKER replaced/*/log replaced/*/engine")
			}
			if !failedAfterCommit {
				t.Error("no failure came after the commit")
			}
		})
	}
}

// wantEtcdDataDir checks that dir has this database and its WAL.
func wantEtcdDataDir(t *testing.T, dir string, database []byte) {
	t.Helper()
	d, err := etcdsnap.OpenDataDir(dir, "")
	mustSucceed(t, err)
	got, err := os.ReadFile(filepath.Join(dir, "member/snap/db"))
	mustSucceed(t, err, d.Database.Close())
	if !bytes.Equal(got, database) {
		t.Fatalf("the database in %s has changed", dir)
	}
}

func TestConversionKeepsFilesOfUsers(t *testing.T) {
	t.Parallel()
	m := newMemberCalledEtcd(t, config.EngineMemory)
	restoreWithEtcdLibrary(m, m.Dir, "")
	runInDir(t, m.Dir, "mkdir log && touch log/etcd.log")
	m.Start()
	wantRefusal(m, "log is in the way")
	runInDir(t, m.Dir, "test -e log/etcd.log")
}
