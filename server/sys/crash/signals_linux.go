package crash

// int metastore_limit_traceback(int fd);
import "C"

import (
	"os"
	"runtime/debug"
	"syscall"
)

// limitTraceback limits the length of the Go runtime's crash output. It uses a C thread, because goroutines
// no longer run during a crash. If the setup fails, tracebacks are not truncated.
func limitTraceback() {
	var fds [2]int
	if syscall.Pipe2(fds[:], syscall.O_CLOEXEC) != nil {
		return
	}
	w := os.NewFile(uintptr(fds[1]), "crash output")
	defer w.Close() // SetCrashOutput duplicates the file descriptor, so this one can be closed
	if C.metastore_limit_traceback(C.int(fds[0])) == 0 {
		// If this fails, the C thread reads EOF from the pipe and exits.
		_ = debug.SetCrashOutput(w, debug.CrashOptions{})
	}
}
