package crash

// int metastore_limit_traceback(int fd);
import "C"

import (
	"os"
	"runtime/debug"
	"syscall"
)

// limitTraceback starts a C thread that limits the length of the runtime's crash output, because goroutines
// no longer run during a crash. If the setup fails, tracebacks are just not truncated.
func limitTraceback() {
	var fds [2]int
	if syscall.Pipe2(fds[:], syscall.O_CLOEXEC) != nil {
		return
	}
	w := os.NewFile(uintptr(fds[1]), "crash output")
	defer w.Close() // the runtime keeps a duplicate
	if C.metastore_limit_traceback(C.int(fds[0])) == 0 {
		_ = debug.SetCrashOutput(w, debug.CrashOptions{}) // on failure, the thread reads EOF and exits
	}
}
