package bench

import "time"

// usage holds the resources that processes have used so far.
type usage struct {
	at     time.Time
	client time.Duration // CPU time of this process
	server processUsage  // sum over all server processes
}

// processUsage holds the resources that a server process has used.
type processUsage struct {
	cpu          time.Duration
	rss, rssPeak int64 // bytes
	writtenBytes int64 // bytes written to storage
}

func readUsage(pids []int) (u usage, err error) {
	u.at = time.Now()
	u.client = selfCPUTime()
	for _, pid := range pids {
		p, err := readProcess(pid)
		if err != nil {
			return u, err
		}
		u.server.cpu += p.cpu
		u.server.rss += p.rss
		u.server.rssPeak += p.rssPeak
		u.server.writtenBytes += p.writtenBytes
	}
	return u, nil
}
