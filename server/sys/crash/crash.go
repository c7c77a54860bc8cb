// Package crash makes a crashed process exit with status 134 instead of Go's default of 2. Status 2 also
// means exit.InvalidUsage, so systemd and Kubernetes Jobs do not restart a process that exits with it.
//
// The traceback mode "crash" makes the Go runtime raise SIGABRT after the traceback, but three problems
// remain:
//   - The kernel ignores default signal actions for PID 1 of a container. The runtime then still exits with
//     2, also for SIGTERM, and a fault in a thread started by C code repeats forever.
//   - SIGABRT writes a core dump, which contains the stored data and can be as large as that data.
//   - A panic prints all goroutines, which can rotate the panic message out of the container's log.
//
// To solve them, signals_linux.c installs signal handlers in every binary that imports this package. The
// runtime forwards signals to handlers that were installed before it started; see "Go programs that use cgo
// or SWIG" in os/signal. Builds without cgo get only the traceback mode.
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
