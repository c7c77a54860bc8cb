package replica

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

const (
	// If several keyspaces have commands that wait, each adds turnBytes to an entry before
	// it is the next one's turn. A command counts as commandBytes more than the length of
	// its body.
	turnBytes    = 32 << 10
	commandBytes = 256
	// A keyspace beside the default one may have 1/keyspaceShare of what may be pending.
	keyspaceShare = 8
)

// lanes has the commands that wait for an entry, in a lane for each keyspace. Each lane
// stays in order. An entry takes from the lanes in turn, so that the commands of one
// keyspace need not wait for all of another.
type lanes struct {
	// all begins with the lane of the default keyspace. Invariant: the others are not empty.
	all []*lane
	// turn is the lane that is the first to add to the next entry.
	turn int
	// pending counts the waiters that are not over, for each keyspace but the default one.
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

// admits tells whether a keyspace may have one more command pending.
func (l *lanes) admits(id state.KeyspaceID, limitBytes int) bool {
	if id == state.DefaultKeyspace {
		return true
	}
	p := l.pending[id]
	return p == nil || p.count < maxPending/keyspaceShare && p.bytes < limitBytes/keyspaceShare
}

// count adds a waiter to pending with n = 1, and removes it with n = -1.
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

// putBack puts waiters before all others of their keyspaces.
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

// clean drops the waiters that are over.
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

// entry collects the commands of an entry.
type entry struct {
	cmds    []state.Command
	waiters []*Waiter
	bytes   int
}

// The memory of an entry is used again if it has room for at most keptCommands.
const keptCommands = 1024

// reset empties an entry.
func (e *entry) reset() {
	clear(e.cmds)
	clear(e.waiters)
	if e.cmds, e.waiters, e.bytes = e.cmds[:0], e.waiters[:0], 0; cap(e.cmds) > keptCommands {
		*e = entry{}
	}
}

// hasRoom tells whether a command fits. An empty entry has room for any command.
func (e *entry) hasRoom(w *Waiter) bool {
	return len(e.cmds) == 0 || e.bytes+w.command.SizeBytes() <= maxEntryBytes && len(e.cmds) < maxEntryCommands
}

// take moves waiting commands to an entry until it is full, and tells how many waiters were
// over.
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

// take moves commands to an entry until they have about maxBytes. more tells whether the
// next one would have room, too.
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
