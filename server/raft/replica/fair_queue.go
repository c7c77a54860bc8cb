package replica

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

const (
	// If several keyspaces have queued commands, each adds up to quantumBytes to an entry in round-robin
	// order. A command costs the length of its body plus commandOverheadBytes.
	quantumBytes         = 32 << 10
	commandOverheadBytes = 256
	// A keyspace other than the default one may use 1/keyspaceLimitDivisor of the limits on pending
	// proposals.
	keyspaceLimitDivisor = 8
)

// fairQueue holds the commands that are waiting to be proposed, in one FIFO queue per keyspace. An entry is
// filled from the queues in round-robin order, so that one keyspace's backlog does not starve the others.
type fairQueue struct {
	// queues starts with the queue of the default keyspace. Invariant: the other queues are not empty.
	queues []*keyspaceQueue
	// next is the index of the queue that contributes first to the next entry.
	next int
	// pending counts the unfinished waiters of each keyspace except the default one.
	pending map[state.KeyspaceID]*pendingUsage
}

type keyspaceQueue struct {
	keyspace state.KeyspaceID
	waiters  []*Waiter
}

type pendingUsage struct{ count, bytes int }

func newFairQueue() fairQueue {
	return fairQueue{queues: []*keyspaceQueue{{}}, pending: map[state.KeyspaceID]*pendingUsage{}}
}

// admits reports whether a keyspace may have another pending command.
func (l *fairQueue) admits(id state.KeyspaceID, limitBytes int) bool {
	if id == state.DefaultKeyspace {
		return true
	}
	p := l.pending[id]
	return p == nil || p.count < maxPending/keyspaceLimitDivisor && p.bytes < limitBytes/keyspaceLimitDivisor
}

// account adds a waiter to pendingUsageByKeyspace if n is 1, and removes it if n is -1.
func (l *fairQueue) account(w *Waiter, n int) {
	id := w.command.Keyspace
	if id == state.DefaultKeyspace {
		return
	}
	p := l.pending[id]
	if p == nil {
		p = &pendingUsage{}
		l.pending[id] = p
	}
	p.count += n
	p.bytes += n * w.command.SizeBytes()
	if p.count == 0 {
		delete(l.pending, id)
	}
}

func (l *fairQueue) queueFor(id state.KeyspaceID) *keyspaceQueue {
	for _, a := range l.queues {
		if a.keyspace == id {
			return a
		}
	}
	a := &keyspaceQueue{keyspace: id}
	l.queues = append(l.queues, a)
	return a
}

func (l *fairQueue) push(w *Waiter) {
	a := l.queueFor(w.command.Keyspace)
	a.waiters = append(a.waiters, w)
}

// pushFront requeues waiters at the front of their keyspaces' queues.
func (l *fairQueue) pushFront(waiters []*Waiter) {
	for len(waiters) > 0 {
		id := waiters[0].command.Keyspace
		var same, others []*Waiter
		for _, w := range waiters {
			if w.command.Keyspace == id {
				same = append(same, w)
			} else {
				others = append(others, w)
			}
		}
		a := l.queueFor(id)
		a.waiters, waiters = append(same, a.waiters...), others
	}
}

func (l *fairQueue) len() (n int) {
	for _, a := range l.queues {
		n += len(a.waiters)
	}
	return n
}

// removeFinished removes the finished waiters.
func (l *fairQueue) removeFinished() {
	for _, a := range l.queues {
		a.waiters = withoutFinished(a.waiters)
	}
	l.dropEmpty()
}

func (l *fairQueue) takeAll() (all []*Waiter) {
	for _, a := range l.queues {
		all = append(all, a.waiters...)
		a.waiters = nil
	}
	l.dropEmpty()
	return all
}

func (l *fairQueue) dropEmpty() {
	if len(l.queues) > 1 {
		first := l.queues[0]
		l.queues = append(l.queues[:1], slices.DeleteFunc(l.queues[1:], func(a *keyspaceQueue) bool { return len(a.waiters) == 0 })...)
		l.queues[0] = first
	}
}

// entryBuilder collects the commands of one Raft entry.
type entryBuilder struct {
	cmds    []state.Command
	waiters []*Waiter
	bytes   int
}

// An entryBuilder's buffers are reused if their capacity is at most maxReusedCommands.
const maxReusedCommands = 1024

// reset empties the builder.
func (e *entryBuilder) reset() {
	clear(e.cmds)
	clear(e.waiters)
	if e.cmds, e.waiters, e.bytes = e.cmds[:0], e.waiters[:0], 0; cap(e.cmds) > maxReusedCommands {
		*e = entryBuilder{}
	}
}

// fits reports whether a command fits into the entry. Any command fits into an empty entry.
func (e *entryBuilder) fits(w *Waiter) bool {
	return len(e.cmds) == 0 || e.bytes+w.command.SizeBytes() <= maxEntryBytes && len(e.cmds) < maxEntryCommands
}

// take moves queued commands to an entry until it is full, and returns the number of finished waiters that it
// discarded.
func (l *fairQueue) take(e *entryBuilder) (discarded int) {
	n := len(l.queues)
	if n == 1 {
		_, discarded = l.queues[0].take(e, math.MaxInt)
		return discarded
	}
	for more := true; more; {
		more = false
		for i := range n {
			hasMore, dropped := l.queues[(l.next+i)%n].take(e, quantumBytes)
			more = more || hasMore
			discarded += dropped
		}
	}
	l.next = (l.next + 1) % n
	l.dropEmpty()
	return discarded
}

// take moves about maxBytes of commands to an entry. more reports whether the next command would also fit.
func (a *keyspaceQueue) take(e *entryBuilder, maxBytes int) (more bool, discarded int) {
	taken := 0
	for _, w := range a.waiters {
		if w.finished {
			discarded++
			taken++
			continue
		}
		if more = e.fits(w); !more || maxBytes <= 0 {
			break
		}
		e.cmds, e.waiters = append(e.cmds, w.command), append(e.waiters, w)
		e.bytes += w.command.SizeBytes()
		maxBytes -= w.command.SizeBytes() + commandOverheadBytes
		taken++
		more = false
	}
	a.waiters = dropFirst(a.waiters, taken)
	return more, discarded
}
