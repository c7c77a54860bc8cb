// Package crash makes a crashed process exit with 134 instead of Go's 2, which is also exit.InvalidUsage.
// systemd and Kubernetes Jobs do not restart a process that exits with 2.
//
// With the traceback mode "crash", the Go runtime raises SIGABRT after the traceback. That alone is
// not enough:
//   - The kernel ignores default signal actions for PID 1 of a container. The runtime then exits with 2
//     after all, also for SIGTERM. A fault in a thread that C code has started repeats forever.
//   - SIGABRT writes a core dump, which holds the stored data and can be as large.
//   - A panic prints all goroutines, which can rotate its message out of the container's log.
//
// The runtime forwards signals to handlers that were installed before it started, see "Go programs that
// use cgo or SWIG" in os/signal. signals_linux.c installs such handlers in every binary that imports
// this package. Builds without cgo get only the traceback mode.
package crash

import (
	"os"
	"runtime/debug"
	"sync"
)

// ConfigureCrashHandling configures how the process handles crashes. If GOTRACEBACK is set, the traceback is
// not truncated, and GOTRACEBACK=crash allows core dumps.
var ConfigureCrashHandling = sync.OnceFunc(func() {
	debug.SetTraceback("crash")
	if os.Getenv("GOTRACEBACK") == "" {
		limitTraceback()
	}
})
