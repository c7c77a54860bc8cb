//go:build linux && cgo && rocksdb

package processors

/*
#include <sys/prctl.h>

// With GOMAXPROCS=1, Go's sysmon thread wakes up every 20 µs. That adds 25% to the CPU cost of a put
// that waits for its disk (make bench WORKLOAD=put-1,put-64 DISK=disk, without this file). Linux's
// default timer slack is 50 µs, and this raises it to 200 µs. Threads inherit the setting, and sysmon
// starts before any Go code. So this must run before the Go runtime does, and applies to all
// subcommands of the binary.
__attribute__((constructor)) static void wake_less_often(void) {
	if (prctl(PR_GET_TIMERSLACK) == 50000) prctl(PR_SET_TIMERSLACK, 200000UL);
}
*/
import "C"
