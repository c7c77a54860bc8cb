package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// lowerCPUPriority keeps the process from competing with members on the same machine. It limits the process
// to one CPU and moves it to the SCHED_IDLE policy, so that it runs only when no other process in the
// container needs the CPU.
func lowerCPUPriority() error {
	runtime.GOMAXPROCS(1)
	// On Linux, the scheduling policy is set per thread, and new threads inherit it. Apply the policy to all
	// threads twice, to catch threads that were created during the first pass.
	return errors.Join(setIdleSchedulingPolicy(), setIdleSchedulingPolicy())
}

func setIdleSchedulingPolicy() error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("list threads: %w", err)
	}
	for _, t := range threads {
		id, err := strconv.Atoi(t.Name())
		if err != nil {
			return fmt.Errorf("list threads: %w", err)
		}
		idle := unix.SchedAttr{Policy: unix.SCHED_IDLE, Nice: 19}
		if err := unix.SchedSetAttr(id, &idle, 0); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("lower thread priority: %w", err)
		}
	}
	return nil
}
