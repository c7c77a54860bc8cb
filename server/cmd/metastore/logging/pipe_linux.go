package logging

import (
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// maxAtomicPipeWriteBytes is PIPE_BUF, the largest write to a pipe that is atomic.
const maxAtomicPipeWriteBytes = 4096

// waitForPipeSpace blocks until the pipe w has space for a line that is too long to be written atomically.
// Otherwise the line would be truncated if the process exited before the pipe was read. It returns
// immediately if w is not a pipe.
func waitForPipeSpace(w io.Writer, lineBytes int) {
	file, ok := w.(*os.File)
	if !ok || lineBytes <= maxAtomicPipeWriteBytes {
		return
	}
	conn, err := file.SyscallConn()
	if err != nil {
		return // the file is closed; the write will report that
	}
	fits := false
	for !fits {
		err := conn.Control(func(fd uintptr) { fits = fitsIntoPipe(int(fd), lineBytes) })
		if err != nil {
			return
		}
		if !fits {
			time.Sleep(partialWriteRetryDelay / 5)
		}
	}
}

// fitsIntoPipe reports whether a line of lineBytes can be written to the pipe fd without blocking. The
// estimate is conservative: it assumes that the pipe's pages are only half full, because a write that does
// not fit into the current page starts a new one. For a line larger than the whole pipe, it returns true once
// the pipe is empty.
func fitsIntoPipe(fd, lineBytes int) bool {
	size, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		return true // fd is not a pipe
	}
	unreadBytes, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
	return err != nil || unreadBytes == 0 || 2*unreadBytes+2*maxAtomicPipeWriteBytes+lineBytes <= size
}
