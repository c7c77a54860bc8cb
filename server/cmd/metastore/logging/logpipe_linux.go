package logging

import (
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// pipeLine is the longest text that the system writes to a pipe either whole or not at
// all: PIPE_BUF.
const pipeLine = 4096

// awaitRoom waits until a long line fits into a pipe. Otherwise only a part of it would
// be written if the process ends before somebody reads. It does nothing for other
// targets.
func awaitRoom(w io.Writer, lineBytes int) {
	file, ok := w.(*os.File)
	if !ok || lineBytes <= pipeLine {
		return
	}
	conn, err := file.SyscallConn()
	if err != nil {
		return // closed: the write says so
	}
	fits := false
	for !fits {
		err := conn.Control(func(fd uintptr) { fits = fitsIntoPipe(int(fd), lineBytes) })
		if err != nil {
			return
		}
		if !fits {
			time.Sleep(retryDelay / 5)
		}
	}
}

// fitsIntoPipe assumes that pages are half full. A write that does not fit into the rest of a
// page leaves this rest empty. A line that is longer than the pipe is written once the pipe is
// empty.
func fitsIntoPipe(fd, lineBytes int) bool {
	size, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		return true // no pipe
	}
	held, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
	return err != nil || held == 0 || 2*held+2*pipeLine+lineBytes <= size
}
