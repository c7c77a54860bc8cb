package raftgroup

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

const (
	// roundRobinQuantumBytes is how many bytes of commands a keyspace may add to a Raft entry per turn, when
	// several keyspaces have queued commands and take turns. Each command counts as its size plus
	// commandOverheadBytes.
	roundRobinQuantumBytes = 32 << 10
	commandOverheadBytes   = 256
	// A keyspace other than the default one may use only 1/keyspacePendingLimitDivisor of the member's limits
	// on the number and size of pending proposals.
	keyspacePendingLimitDivisor = 8
)

// fairProposalQueue holds the commands that are waiting to be proposed, in one FIFO queue per keyspace. An entry is
// filled from the queues in round-robin order, so that one keyspace's backlog does not starve the others.
type fairProposalQueue struct {
	// keyspaceQueues holds one queue per keyspace. The first one always belongs to the default keyspace.
	// Invariant: the other queues are not empty.
	keyspaceQueues []*keyspaceProposalQueue
	// nextQueueIndex is the index in keyspaceQueues of the queue that gets the first turn when the next Raft
	// entry is filled.
	nextQueueIndex int
	// pendingUsageByKeyspace holds the number and size of the pending proposals of each keyspace except the
	// default one.
	pendingUsageByKeyspace map[state.KeyspaceID]*pendingProposalUsage
}

type keyspaceProposalQueue struct {
	keyspaceID state.KeyspaceID
	waiters    []*ProposalWaiter
}

type pendingProposalUsage struct{ commandCount, sizeBytes int }

func newFairQueue() fairProposalQueue {
	return fairProposalQueue{
		keyspaceQueues: []*keyspaceProposalQueue{{}}, pendingUsageByKeyspace: map[state.KeyspaceID]*pendingProposalUsage{},
	}
}

// hasCapacityFor reports whether a keyspace is below its share of the limits on pending proposals, and so may
// queue another command. limitBytes is the size limit for all keyspaces together.
func (l *fairProposalQueue) hasCapacityFor(id state.KeyspaceID, limitBytes int) bool {
	if id == state.DefaultKeyspace {
		return true
	}
	p := l.pendingUsageByKeyspace[id]
	if p == nil {
		return true
	}
	return p.commandCount < maxPendingProposals/keyspacePendingLimitDivisor &&
		p.sizeBytes < limitBytes/keyspacePendingLimitDivisor
}

// updatePendingUsage adds the command of w to its keyspace's count and size of pending proposals if n is 1,
// and subtracts it if n is -1.
func (l *fairProposalQueue) updatePendingUsage(w *ProposalWaiter, n int) {
	id := w.command.Keyspace
	if id == state.DefaultKeyspace {
		return
	}
	p := l.pendingUsageByKeyspace[id]
	if p == nil {
		p = &pendingProposalUsage{}
		l.pendingUsageByKeyspace[id] = p
	}
	p.commandCount += n
	p.sizeBytes += n * w.command.SizeBytes()
	if p.commandCount == 0 {
		delete(l.pendingUsageByKeyspace, id)
	}
}

func (l *fairProposalQueue) queueForKeyspace(id state.KeyspaceID) *keyspaceProposalQueue {
	for _, a := range l.keyspaceQueues {
		if a.keyspaceID == id {
			return a
		}
	}
	a := &keyspaceProposalQueue{keyspaceID: id}
	l.keyspaceQueues = append(l.keyspaceQueues, a)
	return a
}

func (l *fairProposalQueue) push(w *ProposalWaiter) {
	a := l.queueForKeyspace(w.command.Keyspace)
	a.waiters = append(a.waiters, w)
}

// pushFront puts proposals back at the front of their keyspaces' queues.
func (l *fairProposalQueue) pushFront(waiters []*ProposalWaiter) {
	for len(waiters) > 0 {
		id := waiters[0].command.Keyspace
		var same, others []*ProposalWaiter
		for _, w := range waiters {
			if w.command.Keyspace == id {
				same = append(same, w)
			} else {
				others = append(others, w)
			}
		}
		a := l.queueForKeyspace(id)
		a.waiters = append(same, a.waiters...)
		waiters = others
	}
}

func (l *fairProposalQueue) len() (n int) {
	for _, a := range l.keyspaceQueues {
		n += len(a.waiters)
	}
	return n
}

// removeFinishedWaiters removes the proposals that nobody is waiting for any more from all queues.
func (l *fairProposalQueue) removeFinishedWaiters() {
	for _, a := range l.keyspaceQueues {
		a.waiters = removeFinishedWaiters(a.waiters)
	}
	l.dropEmptyQueues()
}

func (l *fairProposalQueue) takeAll() (all []*ProposalWaiter) {
	for _, a := range l.keyspaceQueues {
		all = append(all, a.waiters...)
		a.waiters = nil
	}
	l.dropEmptyQueues()
	return all
}

func (l *fairProposalQueue) dropEmptyQueues() {
	if len(l.keyspaceQueues) > 1 {
		first := l.keyspaceQueues[0]
		l.keyspaceQueues = append(l.keyspaceQueues[:1],
			slices.DeleteFunc(l.keyspaceQueues[1:], func(a *keyspaceProposalQueue) bool { return len(a.waiters) == 0 })...)
		l.keyspaceQueues[0] = first
	}
}

// entryBuilder collects the queued commands that are batched into one Raft entry.
type entryBuilder struct {
	commands  []state.Command
	waiters   []*ProposalWaiter
	sizeBytes int
}

// maxReusedCommandSliceCap is the largest capacity at which an entryBuilder's slices are reused for the next entry.
const maxReusedCommandSliceCap = 1024

// reset empties the builder.
func (e *entryBuilder) reset() {
	clear(e.commands)
	clear(e.waiters)
	e.commands = e.commands[:0]
	e.waiters = e.waiters[:0]
	e.sizeBytes = 0
	if cap(e.commands) > maxReusedCommandSliceCap {
		*e = entryBuilder{}
	}
}

// hasRoomFor reports whether a command fits into the entry. Any command fits into an empty entry.
func (e *entryBuilder) hasRoomFor(w *ProposalWaiter) bool {
	if len(e.commands) == 0 {
		return true
	}
	return e.sizeBytes+w.command.SizeBytes() <= maxEntryBytes && len(e.commands) < maxEntryCommands
}

// fillEntry moves queued commands into the entry e until it is full or the queues are empty. It discards the
// proposals that nobody is waiting for any more, and returns their number.
func (l *fairProposalQueue) fillEntry(e *entryBuilder) (discarded int) {
	n := len(l.keyspaceQueues)
	if n == 1 {
		_, discarded = l.keyspaceQueues[0].fillEntry(e, math.MaxInt)
		return discarded
	}
	for more := true; more; {
		more = false
		for i := range n {
			hasMore, dropped := l.keyspaceQueues[(l.nextQueueIndex+i)%n].fillEntry(e, roundRobinQuantumBytes)
			more = more || hasMore
			discarded += dropped
		}
	}
	l.nextQueueIndex = (l.nextQueueIndex + 1) % n
	l.dropEmptyQueues()
	return discarded
}

// fillEntry moves about maxBytes of commands from this queue into the entry e. more reports whether the queue
// has another command that would fit into e. discarded is the number of abandoned proposals that were
// dropped.
func (a *keyspaceProposalQueue) fillEntry(e *entryBuilder, maxBytes int) (more bool, discarded int) {
	taken := 0
	for _, w := range a.waiters {
		if w.isFinished {
			discarded++
			taken++
			continue
		}
		if more = e.hasRoomFor(w); !more || maxBytes <= 0 {
			break
		}
		e.commands = append(e.commands, w.command)
		e.waiters = append(e.waiters, w)
		e.sizeBytes += w.command.SizeBytes()
		maxBytes -= w.command.SizeBytes() + commandOverheadBytes
		taken++
		more = false
	}
	a.waiters = dropLeadingElements(a.waiters, taken)
	return more, discarded
}
