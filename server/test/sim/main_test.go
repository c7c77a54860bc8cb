package sim

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"
)

// TestMain sets GOMAXPROCS to 1, because only one goroutine of a run is active at a time. With more, each
// goroutine switch wakes a thread, which costs more than the work itself.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
