package mvcc

import (
	"fmt"
	"testing"
)

// After a large delete, the writer keeps only a little memory for later events and rows.
func TestLargeDeleteKeepsNoMemory(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	command(t, s, func(w *Writer) {
		for i := range 3 * maxReusedSliceCap {
			w.Put(fmt.Appendf(nil, "k%06d", i), nil, 0)
		}
	})
	del(t, s, "k", "l")
	if n := cap(s.writer.buffers.eventBuffer); n > eventPointersPerAlloc {
		t.Errorf("room for %d events is kept", n)
	}
	for _, rows := range s.writer.buffers.reusableRowSlices {
		if cap(rows) > maxReusedSliceCap {
			t.Errorf("room for %d rows is kept", cap(rows))
		}
	}
}
