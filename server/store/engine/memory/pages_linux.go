package memory

import "golang.org/x/sys/unix"

// prefaultPages asks the kernel to populate all pages of new memory at once. On a virtual machine, faulting them
// in one by one costs several times as much.
func prefaultPages(b []byte) {
	_ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) // older kernels reject this and fault pages in on demand
}
