package sim

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"
)

// TestMain uses one processor, since only one goroutine of a run works at a time. With more, each
// change to another goroutine wakes a thread, which takes longer than the work.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
