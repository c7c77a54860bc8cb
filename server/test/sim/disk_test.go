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
func isInjectedError(err error) bool {
	for _, made := range []error{errKilled, memdisk.ErrCrashed, memdisk.ErrInjectedSyncFailure, syscall.ENOSPC} {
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
	opsUntilKill int
	// deadErr is set once the process is killed or its machine loses power. All operations then return it.
	deadErr error
	// fault is the last injected error that was returned to the process.
	fault error
	// files has all files that the process has opened.
	files []*processFile
}

// beforeWrite is called before each operation that modifies the disk. It suspends the task for the duration
// of the operation.
func (p *processFS) beforeWrite(latency int64) error {
	if p.deadErr != nil {
		return p.deadErr
	}
	if err := p.r.suspend(p.m.diskLatency(latency)); err != nil {
		return err
	}
	if p.deadErr != nil {
		return p.deadErr
	}
	if p.opsUntilKill == 0 {
		p.deadErr, p.fault = errKilled, errKilled
		return p.deadErr
	}
	if p.opsUntilKill > 0 {
		p.opsUntilKill--
	}
	return nil
}

// diskLatency returns the duration of an operation, given its duration on a healthy disk.
func (m *member) diskLatency(latency int64) int64 {
	w := m.w
	latency = max(latency, m.hangsUntil-w.now)
	if w.healing {
		return latency
	}
	if w.now < m.slowUntil {
		latency += w.jitter(100 * millisecond)
	}
	return max(latency, m.stalledUntil-w.now)
}

func (p *processFS) shortLatency() int64 { return p.w.between(2, 20) }

func (p *processFS) recordError(err error) error {
	if errors.Is(err, memdisk.ErrCrashed) {
		p.deadErr = err
	}
	if err != nil && isInjectedError(err) {
		p.fault = err
	}
	return err
}

func (p *processFS) Create(name string) (disk.File, error) {
	if err := p.beforeWrite(p.shortLatency()); err != nil {
		return nil, err
	}
	f, err := p.FS.Create(name)
	return p.file(f, name), p.recordError(err)
}

func (p *processFS) Open(name string) (disk.File, error) {
	if p.deadErr != nil {
		return nil, p.deadErr
	}
	f, err := p.FS.Open(name)
	if err != nil {
		return nil, p.recordError(err)
	}
	return p.file(f, name), nil
}

func (p *processFS) file(f disk.File, name string) disk.File {
	opened := &processFile{File: f, fs: p, name: name, isLog: strings.Contains(name, logDir)}
	p.files = append(p.files, opened)
	return opened
}

func (p *processFS) write(latency int64, do func() error) error {
	if err := p.beforeWrite(latency); err != nil {
		return err
	}
	return p.recordError(do())
}

func (p *processFS) MkdirAll(dir string) error {
	return p.write(p.shortLatency(), func() error { return p.FS.MkdirAll(dir) })
}

func (p *processFS) Rename(oldName, newName string) error {
	return p.write(p.shortLatency(), func() error {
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
	return p.write(p.shortLatency(), func() error { return p.FS.Remove(name) })
}

func (p *processFS) RemoveAll(name string) error {
	return p.write(p.shortLatency(), func() error { return p.FS.RemoveAll(name) })
}

func (p *processFS) SyncDir(dir string) error {
	return p.write(p.w.jitter(p.w.p.sync), func() error { return p.FS.SyncDir(dir) })
}

// extent is a byte range of a file.
type extent struct {
	name     string
	from, to int64
}

func (e extent) contains(name string, at int64) bool {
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
	if f.fs.deadErr != nil {
		return 0, f.fs.deadErr
	}
	n, err := f.File.ReadAt(b, at)
	return n, f.fs.recordError(err)
}

// WriteAt performs a partial write if the process is killed during the call.
func (f *processFile) WriteAt(b []byte, at int64) (int, error) {
	alive := f.fs.deadErr == nil
	if err := f.fs.beforeWrite(f.fs.shortLatency()); err != nil {
		if alive {
			_, _ = f.File.WriteAt(b[:f.fs.w.rng.IntN(len(b)+1)], at)
		}
		return 0, err
	}
	m := f.fs.m
	fits := min(len(b), m.freeBytes)
	n, err := f.File.WriteAt(b[:fits], at)
	if m.freeBytes != noLimit {
		m.freeBytes -= n
	}
	if f.isLog {
		m.lastWrite = extent{f.name, at, at + int64(len(b))}
	}
	if err == nil && fits < len(b) {
		err = syscall.ENOSPC
	}
	return n, f.fs.recordError(err)
}

func (f *processFile) Truncate(sizeBytes int64) error {
	return f.fs.write(f.fs.shortLatency(), func() error { return f.File.Truncate(sizeBytes) })
}

func (f *processFile) Sync() error {
	written := f.fs.m.lastWrite
	latency := f.fs.w.jitter(f.fs.w.p.sync)
	if m := f.fs.m; f.isLog && f.fs.task != nil && f.fs.w.now < m.slowWALUntil {
		latency += m.slowWALSync
	}
	var err error
	switch planted := f.fs.w.bug; {
	case f.isLog && planted == bugNoSync, strings.HasPrefix(f.name, engineDir) && planted == bugNoEngineSync:
		err = f.fs.beforeWrite(latency)
	default:
		err = f.fs.write(latency, f.File.Sync)
	}
	if f.isLog && err == nil { // Until the sync succeeds, the previous write remains the last synced one.
		f.fs.m.lastSynced = written
	}
	return err
}
