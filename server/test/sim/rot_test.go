package sim

import (
	"errors"
	"path"
	"strings"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// rot flips a bit in one of a member's files. Either nobody ever reads that bit, or the
// member stops with a message that names the file and the offset. (In production, node
// adds what to do and the exit code.) Once the member has stopped, the bit is repaired,
// as if its data was restored from a good copy. All other checks go on.
//
// It leaves out the last append to the log, and what was written behind it without a
// sync. After a power failure, package raftlog cannot tell a flipped bit there from a
// torn write.
func rot(w *world, r *process) {
	m := r.m
	name := w.anyFile(m)
	if name == "" {
		return
	}
	f, err := m.disk.Open(name)
	if err != nil {
		return // the disk is at a crash point
	}
	size, err := f.SizeBytes()
	if err != nil || size == 0 {
		return
	}
	at := w.rng.Int64N(size)
	if m.lastSynced.holds(name, at) || m.lastWrite.holds(name, at) {
		return
	}
	if err := m.disk.Rot(name, at*8+w.rng.Int64N(8)); err != nil {
		w.failf("flip a bit of %s: %v", name, err)
	}
	w.tracef("a bit of %s at offset %d of member %d flips", name, at, m.id)
	w.stats[flipsCount]++
	m.rotten = true
	if w.chance(0.5) {
		r.crash(w.chance(0.5))
	}
}

// anyFile is one of a member's files of the log or the engine.
func (w *world) anyFile(m *member) string {
	var files []string
	for g := range w.truth.groups {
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
		files = append(files, path.Join(logDir, n), path.Join(logDir, n)) // twice as often
	}
	return files[w.rng.IntN(len(files))]
}

// foundRot checks that the error that stops a member with a flipped bit names the file
// and the offset.
func (r *process) foundRot(err error) bool {
	w, m := r.w, r.m
	if !m.rotten {
		return false
	}
	corrupt := errors.Is(err, wal.ErrCorrupt) || errors.Is(err, engine.ErrCorrupt) || errors.Is(err, replica.ErrLogBroken)
	text := err.Error()
	if !corrupt || !strings.Contains(text, dataDir+"/") || !strings.Contains(text, "offset ") {
		w.failf("member %d stops for a flipped bit and does not say so with file and offset: %v", m.id, err)
	}
	w.stats[detectedCount]++
	m.rotten = false
	m.disk.Mend()
	return true
}
