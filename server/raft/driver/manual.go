package driver

import "metastore.io/metastore/server/raft/replica"

// ManualDriver is a Driver that starts no goroutines. The simulator does the work of the five goroutines by
// calling their steps in any order. A step must return before the next step of the same goroutine starts.
type Manual struct{ *Driver }

// StartManually is used instead of Start, and returns the driver as a ManualDriver.
func (d *Driver) StartManually(p Peers, peerURLs map[uint64][]string) (Manual, error) {
	d.attachTransport(p, peerURLs)
	return Manual{d}, d.initialStep()
}

// StepRaft runs one step of the raft goroutine. ticked is set if a heartbeat interval has passed since the
// last tick.
func (m Manual) StepRaft(ticked bool) error { return m.stepRaft(ticked) }

// StepWAL runs one step of the WAL goroutine.
func (m Manual) StepWAL() error { return m.stepWAL() }

// StepApply runs one step of the apply goroutine. more reports whether another step should follow soon.
func (m Manual) StepApply() (more bool, err error) { return m.stepApply() }

// StepFlush runs one step of the flush goroutine. With force, it flushes even if no flush is due.
func (m Manual) StepFlush(force bool) error {
	if force {
		return m.flush()
	}
	return m.stepFlush()
}

// StepScan runs one step of the scan goroutine.
func (m Manual) StepScan() error { return m.stepScan() }

// PendingWakeups reports which goroutines were woken since the last call.
func (m Manual) PendingWakeups() (raft, log, apply, flush, scan bool) {
	return takeSignal(m.inbox.wake), takeSignal(m.appends.wake), takeSignal(m.applies.wake), takeSignal(m.Driver.retention.Wake), takeSignal(m.scans.wake)
}

func takeSignal(wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	default:
		return false
	}
}

// Replica returns the driver's replica. It may be modified only through ScheduleOnReplica.
func (m Manual) Replica() *replica.Replica { return m.replica }

// Do schedules f for the next raft step.
func (m Manual) Do(f func(*replica.Replica) error) { m.inbox.schedule(f) }

// PrepareRestart is like Driver.PrepareRestart, but returns the error instead of logging it.
func (m Manual) PrepareRestart() error { return m.prepareRestart() }
