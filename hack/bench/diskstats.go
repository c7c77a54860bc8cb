package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

const sectorBytes = 512 // /proc/diskstats uses this unit regardless of the device

// deviceBytesWritten returns the total bytes that all processes have written to the block device that holds
// dir, or 0 if there is no such device.
//
// Linux's per-process I/O counters are not used because they overcount: rewriting a few bytes of a page is
// charged for all pages that the page cache manages as one unit, which was 256 kB per put.
func deviceBytesWritten(dir string) (float64, error) {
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
	major, minor := st.Dev>>8&0xfff, st.Dev&0xff|st.Dev>>12&0xfff00
	return sectorsWritten(string(text), fmt.Sprint(major), fmt.Sprint(minor)) * sectorBytes, nil
}

// sectorsWritten returns the "sectors written" counter, the tenth field of the device's line in
// /proc/diskstats.
func sectorsWritten(diskstats, major, minor string) (n float64) {
	for line := range strings.Lines(diskstats) {
		if f := strings.Fields(line); len(f) > 9 && f[0] == major && f[1] == minor {
			_, _ = fmt.Sscan(f[9], &n) // n stays 0 on a parse error
		}
	}
	return n
}
