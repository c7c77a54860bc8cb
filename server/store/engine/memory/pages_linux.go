package memory

import "golang.org/x/sys/unix"

// getPages asks the system for all pages of new memory at once. On a virtual machine it
// costs several times as much to get each of them when it is first used.
func getPages(b []byte) {
	_ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) // older kernels refuse this, and provide each page when it is first used
}
