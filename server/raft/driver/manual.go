package driver

import "metastore.io/metastore/server/raft/replica"

// Manual is a host that starts no goroutines. Its caller, the simulator, does the work
// of the five goroutines by calling their turns, in any order. A turn of a goroutine
// must end before the next turn of the same goroutine begins.
type Manual struct{ *Host }

// StartManually takes the place of Start.
func (h *Host) StartManually(p Peers, contacts map[uint64][]string) (Manual, error) {
	h.begin(p, contacts)
	return Manual{h}, h.firstTurn()
}

// RaftTurn is a turn of the raft goroutine. ticked: a heartbeat interval has passed
// since the last turn with ticked.
func (m Manual) RaftTurn(ticked bool) error { return m.raftTurn(ticked) }

// LogTurn is a turn of the log goroutine.
func (m Manual) LogTurn() error { return m.logTurn() }

// ApplyTurn is a turn of the apply goroutine; more asks for another one soon.
func (m Manual) ApplyTurn() (more bool, err error) { return m.applyTurn() }

// UpkeepTurn is a turn of the upkeep goroutine. With now it flushes even if no flush is
// due.
func (m Manual) UpkeepTurn(now bool) error {
	if now {
		return m.flush()
	}
	return m.upkeepTurn()
}

// ReadTurn is a turn of the read goroutine.
func (m Manual) ReadTurn() error { return m.readTurn() }

// Woken tells which goroutines have work since the last call.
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

// Replica is the replica that the turns drive. Only Do may change it.
func (m Manual) Replica() *replica.Replica { return m.replica }

// Do makes the next raft turn call f.
func (m Manual) Do(f func(*replica.Replica) error) { m.inbox.do(f) }

// PrepareRestart is like Host's, but returns its error.
func (m Manual) PrepareRestart() error { return m.prepareRestart() }
