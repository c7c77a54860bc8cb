package sim

import (
	"fmt"
	"strings"
)

const (
	// filledSegments is how many WAL segments the first group fills while the other groups are idle, and
	// maxRetainedSegments is how many a member may retain afterwards.
	filledSegments      = 12
	maxRetainedSegments = 6
)

// checkWALReclaim writes only to the first group, until each member has reclaimed the WAL segments that only
// idle groups still reference.
func (w *world) checkWALReclaim() {
	half := strings.Repeat("x", int(w.p.segmentBytes/2))
	for range 2 * filledSegments {
		w.writeFirst(half)
	}
	for deadline := w.now + recoveryTimeout; ; {
		w.writeFirst("")
		reason := w.oversizedWAL()
		if reason == "" {
			return
		}
		if w.now > deadline {
			w.failf("quiet groups hold the log: %s", reason)
		}
	}
}

// writeFirst puts a value in the first group, and makes every member flush that group's engine.
func (w *world) writeFirst(padding string) {
	if r := w.leader(); r != nil {
		w.submit(r, &op{keyspace: w.oracle.defaultKeyspace, kind: opPut, writes: []pair{{0, w.freshValue() + padding}}})
	}
	for _, m := range w.members {
		if m.process != nil {
			m.process.first.flushNow = true
			m.process.first.wake(maintenanceLoop)
		}
	}
	w.runUntil(w.now+w.p.tick, nil)
}

// oversizedWAL describes a member that retains too many WAL segments, or returns "".
func (w *world) oversizedWAL() string {
	for _, m := range w.members {
		if m.process == nil || !w.isMember(m.id) {
			continue
		}
		if n := m.process.log.SegmentCount(); n > maxRetainedSegments {
			return fmt.Sprintf("member %d has %d segments", m.id, n)
		}
	}
	return ""
}
