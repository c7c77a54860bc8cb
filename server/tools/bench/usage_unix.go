//go:build unix

package bench

import (
	"time"

	"golang.org/x/sys/unix"
)

// selfCPUTime returns the CPU time used by this process.
func selfCPUTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
