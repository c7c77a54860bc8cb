package replica

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

const (
	// If several keyspaces have queued commands, each adds up to quantumBytes to an entry in round-robin
	// order. A command costs the length of its body plus commandOverheadBytes.
	turnBytes    = 32 << 10
	commandBytes = 256
	// A keyspace other than the default one may use 1/keyspaceLimitDivisor of the limits on pending
	// proposals.
	keyspaceShare = 8
)

// fairQueue holds the commands that are waiting to be proposed, in one FIFO queue per keyspace. An entry is
// filled from the queues in round-robin order, so that one keyspace's backlog does not starve the others.
type lanes struct {
	// queues starts with the queue of the default keyspace. Invariant: the other queues are not empty.
	all []*lane
	// next is the index of the queue that contributes first to the next entry.
	turn int
	// pending counts the unfinished waiters of each keyspace except the default one.
	pending map[state.KeyspaceID]*pendingOf
}

type lane struct {
	keyspace state.KeyspaceID
	waiters  []*Waiter
}

type pendingOf struct{ count, bytes int }

func newLanes() lanes {
	return lanes{all: []*lane{{}}, pending: map[state.KeyspaceID]*pendingOf{}}
}

// admits reports whether a keyspace may have another pending command.
func (l *lanes) admits(id state.KeyspaceID, limitBytes int) bool {
	if id == state.DefaultKeyspace {
		return true
	}
	p := l.pending[id]
	return p == nil || p.count < maxPending/keyspaceShare && p.bytes < limitBytes/keyspaceShare
}

// account adds a waiter to pending if n is 1, and removes it if n is -1.
func (l *lanes) count(w *Waiter, n int) {
	id := w.command.Keyspace
	if id == state.DefaultKeyspace {
		return
	}
	p := l.pending[id]
	if p == nil {
		p = &pendingOf{}
		l.pending[id] = p
	}
	p.count += n
	p.bytes += n * w.command.SizeBytes()
	if p.count == 0 {
		delete(l.pending, id)
	}
}

func (l *lanes) lane(id state.KeyspaceID) *lane {
	for _, a := range l.all {
		if a.keyspace == id {
			return a
		}
	}
	a := &lane{keyspace: id}
	l.all = append(l.all, a)
	return a
}

func (l *lanes) push(w *Waiter) {
	a := l.lane(w.command.Keyspace)
	a.waiters = append(a.waiters, w)
}

// pushFront requeues waiters at the front of their keyspaces' queues.
func (l *lanes) putBack(waiters []*Waiter) {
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
		a := l.lane(id)
		a.waiters, waiters = append(same, a.waiters...), others
	}
}

func (l *lanes) len() (n int) {
	for _, a := range l.all {
		n += len(a.waiters)
	}
	return n
}

// removeFinished removes the finished waiters.
func (l *lanes) clean() {
	for _, a := range l.all {
		a.waiters = remaining(a.waiters)
	}
	l.dropEmpty()
}

func (l *lanes) takeAll() (all []*Waiter) {
	for _, a := range l.all {
		all = append(all, a.waiters...)
		a.waiters = nil
	}
	l.dropEmpty()
	return all
}

func (l *lanes) dropEmpty() {
	if len(l.all) > 1 {
		first := l.all[0]
		l.all = append(l.all[:1], slices.DeleteFunc(l.all[1:], func(a *lane) bool { return len(a.waiters) == 0 })...)
		l.all[0] = first
	}
}

// entryBuilder collects the commands of one Raft entry.
type entry struct {
	cmds    []state.Command
	waiters []*Waiter
	bytes   int
}

// An entryBuilder's buffers are reused if their capacity is at most maxReusedCommands.
const keptCommands = 1024

// reset empties the builder.
func (e *entry) reset() {
	clear(e.cmds)
	clear(e.waiters)
	if e.cmds, e.waiters, e.bytes = e.cmds[:0], e.waiters[:0], 0; cap(e.cmds) > keptCommands {
		*e = entry{}
	}
}

// fits reports whether a command fits into the entry. Any command fits into an empty entry.
func (e *entry) hasRoom(w *Waiter) bool {
	return len(e.cmds) == 0 || e.bytes+w.command.SizeBytes() <= maxEntryBytes && len(e.cmds) < maxEntryCommands
}

// take moves queued commands to an entry until it is full, and returns the number of finished waiters that it
// discarded.
func (l *lanes) take(e *entry) (over int) {
	n := len(l.all)
	if n == 1 {
		_, over = l.all[0].take(e, math.MaxInt)
		return over
	}
	for more := true; more; {
		more = false
		for i := range n {
			left, dropped := l.all[(l.turn+i)%n].take(e, turnBytes)
			more = more || left
			over += dropped
		}
	}
	l.turn = (l.turn + 1) % n
	l.dropEmpty()
	return over
}

// take moves about maxBytes of commands to an entry. more reports whether the next command would also fit.
func (a *lane) take(e *entry, maxBytes int) (more bool, over int) {
	taken := 0
	for _, w := range a.waiters {
		if w.over {
			over++
			taken++
			continue
		}
		if more = e.hasRoom(w); !more || maxBytes <= 0 {
			break
		}
		e.cmds, e.waiters = append(e.cmds, w.command), append(e.waiters, w)
		e.bytes += w.command.SizeBytes()
		maxBytes -= w.command.SizeBytes() + commandBytes
		taken++
		more = false
	}
	a.waiters = dropFirst(a.waiters, taken)
	return more, over
}
