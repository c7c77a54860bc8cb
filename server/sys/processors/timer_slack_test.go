//go:build linux && cgo && rocksdb

package processors

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestTimerSlack(t *testing.T) {
	ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || ns != 200_000 {
		t.Fatalf("the system may delay timers by %d ns, %v", ns, err)
	}
}
