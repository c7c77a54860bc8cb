//go:build linux && !race

package goheap

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
)

// New heap objects are backed by huge pages, and the address range reserved for later objects uses no memory.
func TestHeapUsesHugePages(t *testing.T) {
	choice, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil || strings.Contains(string(choice), "[never]") {
		t.Skipf("this system gives no huge pages: %s%v", choice, err)
	}
	allowHugePages(true) // the pacer of another test may have disallowed them
	before := memory(t)
	enableHugePages(hugePageRegionBytes, 0, 0)
	if now := memory(t); now["Rss"] > before["Rss"]+16<<10 {
		t.Errorf("%d kB of memory for nothing, %d before", now["Rss"], before["Rss"])
	}
	// Allocate until huge pages appear, because Go first fills the memory that the heap already had.
	const most = 512 << 20
	var rows [][]byte
	for memory(t)["AnonHugePages"] < 48<<10 {
		if len(rows) > most>>20 {
			t.Fatalf("of %d MiB %d kB are in huge pages", len(rows), memory(t)["AnonHugePages"])
		}
		rows = append(rows, bytes.Repeat([]byte{1}, 1<<20))
	}
	runtime.KeepAlive(rows)
}

// The reserved address range uses no memory, not even briefly, if the process has used its heap before.
func TestReservationUsesNoMemory(t *testing.T) {
	for range 20 {
		runtime.KeepAlive(bytes.Repeat([]byte{1}, 8<<20))
		runtime.GC()
		if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil { // this resets the process's peak RSS
			t.Fatal(err)
		}
		before := memory(t)["VmHWM"]
		enableHugePages(hugePageRegionBytes, 0, 0)
		if peak := memory(t)["VmHWM"]; peak > before+16<<10 {
			t.Fatalf("%d kB of memory for nothing, %d before", peak, before)
		}
	}
}

// memory returns the process's memory statistics in kB.
func memory(t *testing.T) map[string]int {
	t.Helper()
	kinds := map[string]int{}
	for _, file := range []string{"smaps_rollup", "status"} {
		lines, err := os.ReadFile("/proc/self/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(lines)) {
			name, n := "", 0
			if _, err := fmt.Sscanf(strings.Replace(line, ":", " ", 1), "%s %d kB", &name, &n); err == nil {
				kinds[name] = n
			}
		}
	}
	return kinds
}
