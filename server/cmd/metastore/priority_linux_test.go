package main

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// All threads of a backup run at idle priority before it contacts a member.
func TestBackupRunsAtIdlePriority(t *testing.T) {
	t.Setenv(inBackground, "1")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }() // accepted connections are closed when the process exits
	asked := make(chan struct{})
	go func() {
		if _, err := listener.Accept(); err == nil {
			close(asked)
		}
	}()
	p := startBackup(t, "take", "b", "--to", t.TempDir(), "--endpoints", "http://"+listener.Addr().String())
	p.waitFor(t, asked)
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.cmd.Process.Pid))
	if err != nil || len(threads) < 2 {
		t.Fatalf("%d threads: %v", len(threads), err)
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			t.Fatal(err)
		}
		got, err := unix.SchedGetAttr(id, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got.Policy != unix.SCHED_IDLE {
			t.Errorf("thread %d has the policy %d, want %d", id, got.Policy, unix.SCHED_IDLE)
		}
	}
}
