package sim

import (
	"fmt"
	"strings"
)

const (
	// quietSegments is how many segments of the log the first group fills while the others are
	// quiet, and keptSegments how many a member may then go on to keep.
	quietSegments = 12
	keptSegments  = 6
)

// fillLog writes to the first group only, until each member has given up the segments of the
// log that only the quiet groups hold.
func (w *world) fillLog() {
	half := strings.Repeat("x", int(w.p.segmentBytes/2))
	for range 2 * quietSegments {
		w.writeFirst(half)
	}
	for deadline := w.now + healTime; ; {
		w.writeFirst("")
		reason := w.longLog()
		if reason == "" {
			return
		}
		if w.now > deadline {
			w.failf("quiet groups hold the log: %s", reason)
		}
	}
}

// writeFirst puts a value into the first group, and has its state flushed.
func (w *world) writeFirst(padding string) {
	if r := w.leader(); r != nil {
		w.call(r, &op{in: w.truth.first, kind: opPut, writes: []pair{{0, w.freshValue() + padding}}})
	}
	for _, m := range w.members {
		if m.process != nil {
			m.process.first.flushNow = true
			m.process.first.wake(upkeepOwner)
		}
	}
	w.runUntil(w.now+w.p.tick, nil)
}

// longLog tells which member keeps too much of its log; "": none does.
func (w *world) longLog() string {
	for _, m := range w.members {
		if m.process == nil || !w.isMember(m.id) {
			continue
		}
		if n := m.process.log.Segments(); n > keptSegments {
			return fmt.Sprintf("member %d has %d segments", m.id, n)
		}
	}
	return ""
}
