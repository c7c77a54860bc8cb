package fault

import (
	"os/exec"
	"sync/atomic"
	"time"
)

// Disk delays the fsyncs of a process. The zero value delays nothing.
type Disk struct {
	delayNanos atomic.Int64
}

// Start starts cmd on this disk, or as usual if d is nil. It returns errors.ErrUnsupported unless the system is Linux
// 5.19 or later.
func (d *Disk) Start(cmd *exec.Cmd) error {
	if d == nil {
		return cmd.Start()
	}
	return startWithSyncHook(cmd, d.wait)
}

// SetSyncDelay sets how much longer each fsync takes, including those that are already waiting.
func (d *Disk) SetSyncDelay(delay time.Duration) { d.delayNanos.Store(int64(delay)) }

func (d *Disk) wait() {
	const resolution = 5 * time.Millisecond
	for began := time.Now(); time.Since(began) < time.Duration(d.delayNanos.Load()); {
		time.Sleep(resolution)
	}
}
