package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"
)

// figure is a named measurement, in the same format as in the load generator's report.
type figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// memoryReleaseTime is how long servers stay idle before their memory is read, so that the measurement shows
// retained memory rather than garbage from recent requests.
const memoryReleaseTime = 10 * time.Second

// measureIdleMemory measures the resident memory of an idle member.
func measureIdleMemory(_ context.Context, c *cluster) ([]figure, error) {
	time.Sleep(memoryReleaseTime)
	rss, _, err := c.members[0].usage()
	return []figure{{"memory, idle", rss / 1e6, "MB"}}, err
}

// measureRestart measures the members' idle memory and the duration of a snapshot. It then restarts the
// members twice, after SIGKILL and after a graceful shutdown, and measures the CPU time they use until they
// are healthy.
func measureRestart(ctx context.Context, c *cluster) ([]figure, error) {
	members := c.members
	var before float64
	time.Sleep(memoryReleaseTime)
	for _, m := range members {
		rss, _, err := m.usage()
		if err != nil {
			return nil, err
		}
		before += rss
	}
	start := time.Now()
	if _, err := members[0].snapshot(ctx, io.Discard); err != nil {
		return nil, err
	}
	snapshot := time.Since(start)
	for _, m := range members {
		if err := m.cmd.Process.Kill(); err != nil {
			return nil, err
		}
		<-m.exited
	}
	_, killed, err := restartMembers(ctx, members)
	if err != nil {
		return nil, err
	}
	stop(members)
	after, stopped, err := restartMembers(ctx, members)
	return []figure{
		{"memory, loaded", before / 1e6, "MB"}, {"memory, restarted", after / 1e6, "MB"},
		{"CPU time of a restart", stopped * 1000, "ms"}, {"the same after kill -9", killed * 1000, "ms"},
		{"a snapshot takes", snapshot.Seconds(), "s"},
	}, err
}

// restartMembers restarts stopped members, and returns their total resident memory and CPU time once they are
// healthy.
func restartMembers(ctx context.Context, members []*member) (rssBytes, cpuSeconds float64, err error) {
	for _, m := range members {
		if err := m.restart(); err != nil {
			return 0, 0, err
		}
	}
	for _, m := range members {
		if err := m.waitHealthy(ctx); err != nil {
			return 0, 0, err
		}
		rss, seconds, err := m.usage()
		if err != nil {
			return 0, 0, err
		}
		rssBytes += rss
		cpuSeconds += seconds
	}
	return rssBytes, cpuSeconds, nil
}

// restart starts a member that has exited, with the same data directory.
func (m *member) restart() error {
	cmd := exec.Command(m.cmd.Path, m.cmd.Args[1:]...)
	cmd.Env = m.cmd.Env
	m.cmd = cmd
	m.exited = make(chan struct{})
	err := m.run(m.dir + ".log")
	if err != nil {
		close(m.exited)
	}
	return err
}

// ticksPerSecond is USER_HZ, the unit of CPU times in /proc. It is the same on all Linux architectures that
// Go supports.
const ticksPerSecond = 100

// usage returns the process's resident memory and total CPU time.
func (m *member) usage() (rssBytes, cpuSeconds float64, err error) {
	dir := fmt.Sprintf("/proc/%d/", m.cmd.Process.Pid)
	stat, err1 := os.ReadFile(dir + "stat")
	statm, err2 := os.ReadFile(dir + "statm")
	if err := errors.Join(err1, err2); err != nil {
		return 0, 0, err
	}
	// The command name, in parentheses, may contain any character, so parse from its end. The state that
	// follows it is field 3; utime and stime are fields 14 and 15.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	var user, system, pages float64
	if len(fields) > 12 {
		_, err1 = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	}
	_, err2 = fmt.Sscan(string(statm), new(float64), &pages)
	return pages * float64(os.Getpagesize()), (user + system) / ticksPerSecond, errors.Join(err1, err2)
}
