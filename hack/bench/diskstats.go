package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

const sectorBytes = 512 // /proc/diskstats uses this unit regardless of the device

// These are the indexes of counters in a line of /proc/diskstats.
const (
	sectorsWritten   = 9
	sectorsDiscarded = 16
)

// A device counts as settled after discardQuietTime without discards, or after maxDiscardWait.
const (
	discardQuietTime = time.Second
	maxDiscardWait   = time.Minute
)

// waitForDiscards waits until the device that holds dir has freed the blocks of deleted files. After gigabytes
// were deleted, that stalls every fsync for up to hundreds of milliseconds, which would be charged to the next run.
func waitForDiscards(dir string) error {
	syscall.Sync()
	start := time.Now()
	for before := 0.0; ; time.Sleep(discardQuietTime) {
		now, err := deviceCounter(dir, sectorsDiscarded)
		if err != nil || now == before || time.Since(start) > maxDiscardWait {
			return err
		}
		before = now
	}
}

// deviceBytesWritten returns the total bytes that all processes have written to the block device that holds
// dir, or 0 if there is no such device.
//
// Linux's per-process I/O counters are not used because they overcount: rewriting a few bytes of a page is
// charged for all pages that the page cache manages as one unit, which was 256 kB per put.
func deviceBytesWritten(dir string) (float64, error) {
	sectors, err := deviceCounter(dir, sectorsWritten)
	return sectors * sectorBytes, err
}

// deviceCounter returns a counter of the block device that holds dir, or 0 if there is no such device.
func deviceCounter(dir string, field int) (float64, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return 0, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, nil
	}
	text, err := os.ReadFile("/proc/diskstats")
	if err != nil {
		return 0, err
	}
	major := st.Dev >> 8 & 0xfff
	minor := st.Dev&0xff | st.Dev>>12&0xfff00
	return parseDeviceCounter(string(text), fmt.Sprint(major), fmt.Sprint(minor), field), nil
}

// parseDeviceCounter returns a field of the device's line in /proc/diskstats.
func parseDeviceCounter(diskstats, major, minor string, field int) (n float64) {
	for line := range strings.Lines(diskstats) {
		if f := strings.Fields(line); len(f) > field && f[0] == major && f[1] == minor {
			_, _ = fmt.Sscan(f[field], &n) // n stays 0 on a parse error
		}
	}
	return n
}
