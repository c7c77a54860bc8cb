//go:build linux && !race

package goheap

import (
	"runtime"
	"runtime/debug"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// enableHugePages requests transparent huge pages (2 MiB) for the heap, which most systems enable only on
// request. Faulting in a million 4 KiB pages takes longer than filling them, and they do not fit in the TLB.
// Go has no setting for huge pages, so this function allocates the memory that the heap may need later, calls
// madvise on it, and frees it again. That uses no physical memory, because nothing is written, and the
// setting stays with the address range. liveBytes is the current live heap size.
//
// A client read takes about 4 µs of CPU. For random keys, huge pages save 0.2 µs with 100,000 keys and 0.5
// µs with 300,000. To measure this, run `go test -bench Mixed/keys=100000 ./server/store/state` with and
// without "never" in /sys/kernel/mm/transparent_hugepage/enabled.
func enableHugePages(size, limitBytes, liveBytes int64) {
	if limitBytes > 0 {
		// Keep the huge page region well below the heap limit. The kernel may merge released pages back into
		// huge pages without Go noticing, which could push the process over its limit. Subtract twice the
		// live heap, to allow for an equal amount of garbage.
		size = min(size, limitBytes/4*3-2*liveBytes)
	}
	isLimitTooLow := limitBytes > 0 && limitBytes < minLimitBytesForHugePages
	if isLimitTooLow || size <= 0 || !canMapAddressSpace(size) {
		return
	}
	// Allocate the region with a strings.Builder, because Go does not zero its memory. Zeroing a slice of
	// this size would touch every page, and could exceed the memory limit of a small container.
	var reservation strings.Builder
	reservation.Grow(int(size))
	reservation.WriteByte(0) // write one byte, because an empty string has no address to pass to madvise
	// An error means that huge pages are unavailable, in which case normal pages are used.
	_ = unix.Madvise(unsafe.Slice(unsafe.StringData(reservation.String()), size), unix.MADV_HUGEPAGE)
	runtime.KeepAlive(&reservation)
	debug.FreeOSMemory()
}

// canMapAddressSpace reports whether the process can map size bytes of address space. This is tested in
// advance because the Go runtime crashes the process if an allocation cannot be mapped.
func canMapAddressSpace(size int64) bool {
	b, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return err == nil && unix.Munmap(b) == nil
}

// inheritedTHPDisable is not 0 if the parent process has disabled huge pages.
var inheritedTHPDisable, _ = unix.PrctlRetInt(unix.PR_GET_THP_DISABLE, 0, 0, 0, 0)

// allowHugePages sets whether the process gets new huge pages, also on systems that always provide them. They would
// double the memory of a small, quiet member, because the kernel keeps filling in the pages that Go has released.
func allowHugePages(isAllowed bool) {
	if inheritedTHPDisable != 0 {
		return
	}
	var disable uintptr
	if !isAllowed {
		disable = 1
	}
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, disable, 0, 0, 0) // on failure, the system's setting applies
}
