//go:build linux && cgo && rocksdb

package processors

/*
#include <sys/prctl.h>

// While a member uses one processor, Go's monitor thread wakes up every 20 µs. That adds a quarter to the
// CPU of a put that waits for its disk (make bench WORKLOAD=put-1,put-64 DISK=disk, without this file).
// Linux may delay a timer by 50 µs, and this raises it to 200 µs. A thread inherits the setting, and the
// monitor starts before all Go code. So this has to run before Go does, and holds for all
// commands of the program.
__attribute__((constructor)) static void wake_less_often(void) {
	if (prctl(PR_GET_TIMERSLACK) == 50000) prctl(PR_SET_TIMERSLACK, 200000UL);
}
*/
import "C"
