package bench

import "time"

// resourceUsage holds the resources that processes have used so far.
type resourceUsage struct {
	sampledAt     time.Time
	clientCPUTime time.Duration // CPU time of this process
	serverUsage   processUsage  // sum over all server processes
}

// processUsage holds the resources that a server process has used.
type processUsage struct {
	cpuTime                time.Duration
	rssBytes, rssPeakBytes int64 // bytes
	writtenBytes           int64 // bytes written to storage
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
