package bench

import "time"

// resourceUsage holds the resources that processes have used so far.
type resourceUsage struct {
	sampledAt     time.Time
	clientCPUTime time.Duration // clientCPUTime is the CPU time of the load generator itself.
	serverUsage   processUsage  // serverUsage is the sum over all server processes.
}

// processUsage holds the resources that a server process has used.
type processUsage struct {
	cpuTime                time.Duration
	rssBytes, rssPeakBytes int64 // These are the current and the peak resident memory.
	writtenBytes           int64 // writtenBytes is write_bytes from /proc/PID/io.
}

func readResourceUsage(pids []int) (u resourceUsage, err error) {
	u.sampledAt = time.Now()
	u.clientCPUTime = selfCPUTime()
	for _, pid := range pids {
		p, err := readProcessUsage(pid)
		if err != nil {
			return u, err
		}
		u.serverUsage.cpuTime += p.cpuTime
		u.serverUsage.rssBytes += p.rssBytes
		u.serverUsage.rssPeakBytes += p.rssPeakBytes
		u.serverUsage.writtenBytes += p.writtenBytes
	}
	return u, nil
}
