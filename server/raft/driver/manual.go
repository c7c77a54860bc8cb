package driver

import "metastore.io/metastore/server/raft/raftgroup"

// ManualDriver is a Driver that starts no goroutines. The simulator does the work of the five goroutines by
// calling their steps in any order. A step must return before the next step of the same goroutine starts.
type ManualDriver struct{ *Driver }

// StartManually prepares the driver like Start, but starts no goroutines. The simulator runs their steps
// through the returned ManualDriver.
func (d *Driver) StartManually(p PeerTransport, peerURLs map[uint64][]string) (ManualDriver, error) {
	d.attachTransport(p, peerURLs)
	return ManualDriver{d}, d.runFirstRaftStep()
}

// StepRaft runs one step of the raft goroutine. ticked is set if a heartbeat interval has passed since the
// last tick.
func (m ManualDriver) StepRaft(ticked bool) error { return m.stepRaft(ticked) }

// StepWAL runs one step of the WAL goroutine.
func (m ManualDriver) StepWAL() error { return m.stepWAL() }

// StepApply runs one step of the apply goroutine. more reports whether another step should follow soon.
func (m ManualDriver) StepApply() (more bool, err error) { return m.stepApply() }

// StepFlush runs one step of the flush goroutine. With force, it flushes even if no flush is due.
func (m ManualDriver) StepFlush(force bool) error {
	if force {
		return m.flushAndTruncateLog()
	}
	return m.stepFlush()
}

// StepCompactionScan runs one step of the scan goroutine.
func (m ManualDriver) StepCompactionScan() error { return m.stepCompactionScan() }

// PendingWakeups reports which goroutines were woken since the last call.
func (m ManualDriver) PendingWakeups() (raft, log, apply, flush, scan bool) {
	return tryReceiveSignal(m.inbox.wakeCh), tryReceiveSignal(m.appendQueue.wakeCh), tryReceiveSignal(m.applyQueue.wakeCh),
		tryReceiveSignal(m.Driver.logRetention.FlushWakeCh), tryReceiveSignal(m.compactionScanQueue.wakeCh)
}

func tryReceiveSignal(wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	default:
		return false
	}
}

// RaftGroup returns the driver's Raft group. It may be modified only through ScheduleRaftCallback.
func (m ManualDriver) RaftGroup() *raftgroup.Group { return m.raftGroup }

// ScheduleRaftCallback queues f to be called with the Raft group in the next StepRaft.
func (m ManualDriver) ScheduleRaftCallback(f func(*raftgroup.Group) error) {
	m.inbox.scheduleCallback(f)
}

// PrepareRestart is like Driver.PrepareRestart, but returns the error instead of logging it.
func (m ManualDriver) PrepareRestart() error { return m.prepareRestart() }
