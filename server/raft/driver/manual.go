package driver

import "metastore.io/metastore/server/raft/replica"

// Manual is a Driver that starts no goroutines. The simulator does the work of the five goroutines by calling
// their steps in any order. A step must return before the next step of the same goroutine starts.
type Manual struct{ *Host }

// StartManually is used instead of Start, and returns the driver as a Manual.
func (h *Host) StartManually(p Peers, contacts map[uint64][]string) (Manual, error) {
	h.begin(p, contacts)
	return Manual{h}, h.firstTurn()
}

// StepRaft runs one step of the raft goroutine. ticked is set if a heartbeat interval has passed since the
// last tick.
func (m Manual) RaftTurn(ticked bool) error { return m.raftTurn(ticked) }

// StepWAL runs one step of the WAL goroutine.
func (m Manual) LogTurn() error { return m.logTurn() }

// StepApply runs one step of the apply goroutine. more reports whether another step should follow soon.
func (m Manual) ApplyTurn() (more bool, err error) { return m.applyTurn() }

// StepFlush runs one step of the flush goroutine. With force, it flushes even if no flush is due.
func (m Manual) UpkeepTurn(now bool) error {
	if now {
		return m.flush()
	}
	return m.upkeepTurn()
}

// StepScan runs one step of the scan goroutine.
func (m Manual) ReadTurn() error { return m.readTurn() }

// PendingWakeups reports which goroutines were woken since the last call.
func (m Manual) Woken() (raft, log, apply, upkeep, read bool) {
	return takeSignal(m.inbox.wake), takeSignal(m.appends.wake), takeSignal(m.applies.wake), takeSignal(m.Host.retention.Wake), takeSignal(m.reads.wake)
}

func takeSignal(wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	default:
		return false
	}
}

// Replica returns the driver's replica. It may be modified only through Do.
func (m Manual) Replica() *replica.Replica { return m.replica }

// Do schedules f for the next raft step.
func (m Manual) Do(f func(*replica.Replica) error) { m.inbox.do(f) }

// PrepareRestart is like Driver.PrepareRestart, but returns the error instead of logging it.
func (m Manual) PrepareRestart() error { return m.prepareRestart() }
