package memory

import "golang.org/x/sys/unix"

// prefaultPages asks the kernel to populate all pages of new memory at once. On a virtual machine, faulting them
// in one by one costs several times as much.
func prefaultPages(b []byte) {
	// The error is ignored: older kernels reject this call, and then fault the pages in on demand.
	_ = unix.Madvise(b, unix.MADV_POPULATE_WRITE)
}
