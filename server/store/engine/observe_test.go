package engine

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// recordingObserver records the calls that it receives.
type recordingObserver struct{ lines []string }

func (d *recordingObserver) add(line string, duration time.Duration) {
	if duration < 0 {
		line += " backwards"
	}
	d.lines = append(d.lines, line)
}

func (d *recordingObserver) BatchApplied(duration time.Duration) { d.add("applied", duration) }
func (d *recordingObserver) DefragmentStarted()                  { d.add("defragment begins", 0) }
func (d *recordingObserver) DefragmentFinished(duration time.Duration) {
	d.add("defragment ends", duration)
}
func (d *recordingObserver) SnapshotOpened() { d.add("view opened", 0) }
func (d *recordingObserver) SnapshotClosed() { d.add("view closed", 0) }

// An observer is notified of all calls, including failed ones. Closing a snapshot twice notifies it only
// once.
func TestObserve(t *testing.T) {
	for _, fails := range []error{nil, fmt.Errorf("disk on fire")} {
		d := &recordingObserver{}
		e, err := WithObserver(failingEngine{fails}, d).Open("")
		if err != nil {
			t.Fatal(err)
		}
		if err := e.Apply(nil); err != fails {
			t.Errorf("apply: got %v, want %v", err, fails)
		}
		if err := e.Defragment(0); err != fails {
			t.Errorf("defragment: got %v, want %v", err, fails)
		}
		view, err := e.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := view.Close(); err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"applied", "defragment begins", "defragment ends", "view opened", "view closed"}
		if !slices.Equal(d.lines, want) {
			t.Errorf("got %q, want %q", d.lines, want)
		}
	}
}
