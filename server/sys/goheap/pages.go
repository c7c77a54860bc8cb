//go:build linux && !race

package goheap

import (
	"runtime"
	"runtime/debug"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// useHugePages asks the system for pages of 2 MiB for the heap, which most systems leave
// to the program. To get a million pages of 4 KiB takes longer than to fill them, and the
// processor's address cache has no room for them. Go has no setting for huge pages. So
// this allocates the memory that the heap may need later, asks for huge pages there, and
// frees it again. That takes no memory, since nothing is written, and the setting stays
// with the addresses. liveBytes is how much is live now.
//
// A client's read takes about 4 µs of CPU. Of random keys, it takes 0.2 µs less with 100,000 of
// them and 0.5 µs less with 300,000. `go test -bench Mixed/keys=100000 ./server/store/state` measures
// this, also with never in /sys/kernel/mm/transparent_hugepage/enabled.
func useHugePages(size, limitBytes, liveBytes int64) {
	if limitBytes > 0 {
		// The system may join pages that Go has given back to huge ones again. They then
		// use memory that Go does not count, so that it could exceed the limit. Live
		// data count twice, since there may be as much garbage.
		size = min(size, limitBytes/4*3-2*liveBytes)
	}
	if limitBytes > 0 && limitBytes < leastHugeLimitBytes || size <= 0 || !mayMap(size) {
		return
	}
	// Go may clear the whole memory of a new slice, for which a small container has no
	// room. It does not clear a Builder's memory.
	var later strings.Builder
	later.Grow(int(size))
	later.WriteByte(0) // an empty string has no address
	// An error means that the system has no huge pages. It then gives small ones.
	_ = unix.Madvise(unsafe.Slice(unsafe.StringData(later.String()), size), unix.MADV_HUGEPAGE)
	runtime.KeepAlive(&later)
	debug.FreeOSMemory()
}

// mayMap tells whether the system gives the process so much address space. Go would end
// the process if it asked in vain.
func mayMap(size int64) bool {
	b, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return err == nil && unix.Munmap(b) == nil
}
