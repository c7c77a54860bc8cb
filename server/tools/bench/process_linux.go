package bench

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// procClockTick is the unit of CPU times in /proc (USER_HZ). It is the same on all Linux architectures that Go
// supports.
const procClockTick = time.Second / 100

// readProcessUsage reads a process's resource usage from /proc. The number of bytes written stays 0 if reading it
// is not permitted, as for another user's process.
func readProcessUsage(pid int) (p processUsage, err error) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		return p, fmt.Errorf("--server-pid=%d: %w", pid, err)
	}
	// The command name is in parentheses and can contain any character, so parse from the last ')'. What
	// follows starts at field 3 (state); utime and stime are fields 14 and 15.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 13 {
		return p, fmt.Errorf("--server-pid=%d: %sstat has only %d fields after the command name", pid, dir, len(fields))
	}
	user, err1 := strconv.ParseInt(string(fields[11]), 10, 64)
	system, err2 := strconv.ParseInt(string(fields[12]), 10, 64)
	status, err3 := readProcNumericFields(dir + "status")
	if err := errors.Join(err1, err2, err3); err != nil {
		return p, fmt.Errorf("--server-pid=%d: %w", pid, err)
	}
	p.cpuTime = time.Duration(user+system) * procClockTick
	p.rssBytes = status["VmRSS"] << 10
	p.rssPeakBytes = status["VmHWM"] << 10
	if io, err := readProcNumericFields(dir + "io"); err == nil {
		p.writtenBytes = io["write_bytes"]
	}
	return p, nil
}

// readProcNumericFields parses the "name: number" lines of a file and skips all others.
func readProcNumericFields(name string) (map[string]int64, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	values := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		key, rest, _ := strings.Cut(line, ":")
		if words := strings.Fields(rest); len(words) > 0 {
			if n, err := strconv.ParseInt(words[0], 10, 64); err == nil {
				values[key] = n
			}
		}
	}
	return values, nil
}
