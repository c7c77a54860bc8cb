package sim

import (
	"errors"
	"path"
	"strings"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// flipBit flips a bit in one of a member's files. Either the bit is never read, or the member stops with an
// error that names the file and the offset. (In production, package node adds advice and the exit code.) Once
// the member has stopped, the bit is repaired, as if the data had been restored from a backup. All other
// checks continue.
//
// flipBit spares the last append to the WAL, and any unsynced write after it. After a power failure, package
// wal cannot distinguish a flipped bit there from a torn write.
func flipBit(w *world, r *process) {
	m := r.m
	name := w.randomFile(m)
	if name == "" {
		return
	}
	f, err := m.disk.Open(name)
	if err != nil {
		return // The disk has reached its crash point.
	}
	size, err := f.SizeBytes()
	if err != nil || size == 0 {
		return
	}
	at := w.rng.Int64N(size)
	if m.lastSynced.contains(name, at) || m.lastWrite.contains(name, at) {
		return
	}
	if err := m.disk.InjectBitRot(name, at*8+w.rng.Int64N(8)); err != nil {
		w.failf("flip a bit of %s: %v", name, err)
	}
	w.tracef("a bit of %s at offset %d of member %d flips", name, at, m.id)
	w.stats[flipsCount]++
	m.hasBitFlip = true
	if w.chance(0.5) {
		r.crash(w.chance(0.5))
	}
}

// randomFile returns one of a member's WAL or engine files.
func (w *world) randomFile(m *member) string {
	var files []string
	for g := range w.oracle.groups {
		dir := groupDir(firstGroup + state.GroupID(g))
		engines, err := m.disk.List(dir)
		if err != nil {
			break
		}
		for _, n := range engines {
			if n = path.Join(dir, n); path.Base(n) != "CURRENT" && path.Ext(n) != ".index" {
				n = path.Join(n, "dump")
			}
			files = append(files, n)
		}
	}
	segments, err := m.disk.List(logDir)
	if err != nil {
		return ""
	}
	for _, n := range segments {
		files = append(files, path.Join(logDir, n), path.Join(logDir, n)) // double weight
	}
	return files[w.rng.IntN(len(files))]
}

// explainedByBitFlip reports whether the member has a flipped bit. If so, it checks that err names the file
// and the offset, and repairs the bit.
func (r *process) explainedByBitFlip(err error) bool {
	w, m := r.w, r.m
	if !m.hasBitFlip {
		return false
	}
	corrupt := errors.Is(err, wal.ErrCorrupt) || errors.Is(err, engine.ErrCorrupt) || errors.Is(err, raftgroup.ErrLogInconsistent)
	text := err.Error()
	if !corrupt || !strings.Contains(text, dataDir+"/") || !strings.Contains(text, "offset ") {
		w.failf("member %d stops for a flipped bit and does not say so with file and offset: %v", m.id, err)
	}
	w.stats[detectedCount]++
	m.hasBitFlip = false
	m.disk.ClearBitRot()
	return true
}
