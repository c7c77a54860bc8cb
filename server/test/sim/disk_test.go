package sim

import (
	"errors"
	"math"
	"strings"
	"syscall"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// noLimit is the free space of a disk that never fills up.
const noLimit = math.MaxInt

// errKilled is returned by every disk operation after the process was killed. The operating system keeps what
// the process wrote, even if it was not synced.
var errKilled = errors.New("sim: killed")

// isInjectedError reports whether the simulator caused err.
func injected(err error) bool {
	for _, made := range []error{errKilled, memdisk.ErrCrashed, memdisk.ErrSync, syscall.ENOSPC} {
		if errors.Is(err, made) {
			return true
		}
	}
	return false
}

// processFS is a member's disk as seen by one incarnation of its process.
type processFS struct {
	disk.FS
	r *process
	w *world
	m *member
	// task is the running task, or nil.
	task *task
	// opsUntilKill is how many operations succeed before the process is killed. If negative, the process is
	// not killed.
	killIn int
	// deadErr is set once the process is killed or its machine loses power. All operations then return it.
	dead error
	// fault is the last injected error that was returned to the process.
	fault error
	// files has all files that the process has opened.
	files []*processFile
}

// beforeWrite is called before each operation that modifies the disk. It suspends the task for the duration
// of the operation.
func (p *processFS) change(takes int64) error {
	if p.dead != nil {
		return p.dead
	}
	if err := p.r.suspend(p.m.diskTime(takes)); err != nil {
		return err
	}
	if p.dead != nil {
		return p.dead
	}
	if p.killIn == 0 {
		p.dead, p.fault = errKilled, errKilled
		return p.dead
	}
	if p.killIn > 0 {
		p.killIn--
	}
	return nil
}

// diskLatency returns the duration of an operation, given its duration on a healthy disk.
func (m *member) diskTime(takes int64) int64 {
	w := m.w
	takes = max(takes, m.hangsUntil-w.now)
	if w.calm {
		return takes
	}
	if w.now < m.slowUntil {
		takes += w.about(100 * millisecond)
	}
	return max(takes, m.stalledUntil-w.now)
}

func (p *processFS) quick() int64 { return p.w.between(2, 20) }

func (p *processFS) note(err error) error {
	if errors.Is(err, memdisk.ErrCrashed) {
		p.dead = err
	}
	if err != nil && injected(err) {
		p.fault = err
	}
	return err
}

func (p *processFS) Create(name string) (disk.File, error) {
	if err := p.change(p.quick()); err != nil {
		return nil, err
	}
	f, err := p.FS.Create(name)
	return p.file(f, name), p.note(err)
}

func (p *processFS) Open(name string) (disk.File, error) {
	if p.dead != nil {
		return nil, p.dead
	}
	f, err := p.FS.Open(name)
	if err != nil {
		return nil, p.note(err)
	}
	return p.file(f, name), nil
}

func (p *processFS) file(f disk.File, name string) disk.File {
	opened := &processFile{File: f, fs: p, name: name, isLog: strings.Contains(name, logDir)}
	p.files = append(p.files, opened)
	return opened
}

func (p *processFS) changing(takes int64, do func() error) error {
	if err := p.change(takes); err != nil {
		return err
	}
	return p.note(do())
}

func (p *processFS) MkdirAll(dir string) error {
	return p.changing(p.quick(), func() error { return p.FS.MkdirAll(dir) })
}

func (p *processFS) Rename(oldName, newName string) error {
	return p.changing(p.quick(), func() error {
		err := p.FS.Rename(oldName, newName)
		if err != nil {
			return err
		}
		names := []*string{&p.m.lastWrite.name, &p.m.lastSynced.name}
		for _, f := range p.files {
			names = append(names, &f.name)
		}
		for _, name := range names {
			if *name == oldName {
				*name = newName
			}
		}
		return nil
	})
}

func (p *processFS) Remove(name string) error {
	return p.changing(p.quick(), func() error { return p.FS.Remove(name) })
}

func (p *processFS) RemoveAll(name string) error {
	return p.changing(p.quick(), func() error { return p.FS.RemoveAll(name) })
}

func (p *processFS) SyncDir(dir string) error {
	return p.changing(p.w.about(p.w.p.sync), func() error { return p.FS.SyncDir(dir) })
}

// extent is a byte range of a file.
type extent struct {
	name     string
	from, to int64
}

func (e extent) holds(name string, at int64) bool {
	return e.name == name && at >= e.from && at < e.to
}

// processFile is a file opened through processFS.
type processFile struct {
	disk.File
	fs    *processFS
	name  string
	isLog bool // false for engine files and the marker
}

func (f *processFile) ReadAt(b []byte, at int64) (int, error) {
	if f.fs.dead != nil {
		return 0, f.fs.dead
	}
	n, err := f.File.ReadAt(b, at)
	return n, f.fs.note(err)
}

// WriteAt performs a partial write if the process is killed during the call.
func (f *processFile) WriteAt(b []byte, at int64) (int, error) {
	alive := f.fs.dead == nil
	if err := f.fs.change(f.fs.quick()); err != nil {
		if alive {
			_, _ = f.File.WriteAt(b[:f.fs.w.rng.IntN(len(b)+1)], at)
		}
		return 0, err
	}
	m := f.fs.m
	fits := min(len(b), m.room)
	n, err := f.File.WriteAt(b[:fits], at)
	if m.room != noLimit {
		m.room -= n
	}
	if f.isLog {
		m.lastWrite = extent{f.name, at, at + int64(len(b))}
	}
	if err == nil && fits < len(b) {
		err = syscall.ENOSPC
	}
	return n, f.fs.note(err)
}

func (f *processFile) Truncate(sizeBytes int64) error {
	return f.fs.changing(f.fs.quick(), func() error { return f.File.Truncate(sizeBytes) })
}

func (f *processFile) Sync() error {
	written := f.fs.m.lastWrite
	takes := f.fs.w.about(f.fs.w.p.sync)
	var err error
	switch planted := f.fs.w.planted; {
	case f.isLog && planted == plantNoSync, strings.HasPrefix(f.name, engineDir) && planted == plantNoDumpSync:
		err = f.fs.change(takes)
	default:
		err = f.fs.changing(takes, f.File.Sync)
	}
	if f.isLog && err == nil { // Until the sync succeeds, the previous write remains the last synced one.
		f.fs.m.lastSynced = written
	}
	return err
}
