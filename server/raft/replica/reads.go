package replica

import (
	"encoding/binary"
	"slices"
	"sync"

	"metastore.io/metastore/server/store/state"
)

// Reads tells when linearizable reads may be served. One round of raft's ReadIndex
// serves all reads that wait when it starts. A read that comes during a round waits for
// the next one, since the round's index may be older than writes that were acknowledged
// before the read (invariant 7). All methods may run concurrently.
type Reads struct {
	origin state.Origin

	mu sync.Mutex
	// waiting has the reads for the next round.
	waiting []chan error
	// round has the reads of the round that is under way, and roundSeq its number.
	round    []chan error
	roundSeq uint64
	// roundTicks counts the ticks since the round began.
	roundTicks int
	// confirmed has the rounds whose index is known but not applied yet.
	confirmed []confirmedRound
	// forgotten has the reads that nobody waits for, until they are removed from
	// waiting, round and confirmed.
	forgotten map[<-chan error]struct{}
	applied   uint64
	// leadsAlone says that this member is the leader, has proved it, and is the only
	// voter, so that only it can commit entries. committed is at least the commit index
	// that others may know.
	leadsAlone bool
	committed  uint64
	stopped    bool
	// slow counts the rounds that were repeated.
	slow uint64
}

type confirmedRound struct {
	index   uint64
	waiters []chan error
}

// readRetryTicks is after how many ticks without an answer a round is repeated. Its
// messages may have been lost, or a new leader may have dropped them.
const readRetryTicks = 5

// maxForgotten is how many forgotten reads are kept: without a leader, or while the disk
// hangs and nothing is applied, nothing else would end them.
const maxForgotten = 1024

// NewReads returns the reads of one run of a member.
func NewReads(origin state.Origin, applied uint64) *Reads {
	return &Reads{origin: origin, applied: applied, forgotten: map[<-chan error]struct{}{}}
}

// ready is the channel of a read that need not wait.
var ready = func() chan error { c := make(chan error); close(c); return c }()

// Add queues a read. Its channel receives nil once the read may be served from the
// published state, or the error that it failed with. Unless the channel is ready at
// once, the caller then wakes the raft goroutine.
func (r *Reads) Add() (<-chan error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return nil, ErrStopped
	}
	if r.canReadNow() {
		return ready, nil
	}
	c := make(chan error, 1)
	r.waiting = append(r.waiting, c)
	return c, nil
}

// CanReadNow tells whether a linearizable read needs no round. That is so on a leader
// that is the only voter and has applied everything that is committed.
func (r *Reads) CanReadNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.stopped && r.canReadNow()
}

func (r *Reads) canReadNow() bool { return r.leadsAlone && r.committed <= r.applied }

// Forget gives up waiting for a read.
func (r *Reads) Forget(c <-chan error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forgotten[c] = struct{}{}
	if len(r.forgotten) <= maxForgotten {
		return
	}
	over := func(c chan error) bool {
		_, over := r.forgotten[c]
		return over
	}
	r.waiting, r.round = slices.DeleteFunc(r.waiting, over), slices.DeleteFunc(r.round, over)
	for i := range r.confirmed {
		r.confirmed[i].waiters = slices.DeleteFunc(r.confirmed[i].waiters, over)
	}
	r.confirmed = slices.DeleteFunc(r.confirmed, func(c confirmedRound) bool { return len(c.waiters) == 0 })
	clear(r.forgotten)
}

// AddAt queues a read that waits until an index is applied here. The entry is known to be
// committed, so no round is needed.
func (r *Reads) AddAt(index uint64) (<-chan error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return nil, ErrStopped
	}
	c := make(chan error, 1)
	if index <= r.applied {
		c <- nil
	} else {
		r.confirmed = append(r.confirmed, confirmedRound{index, []chan error{c}})
	}
	return c, nil
}

// Slow returns how many rounds were repeated, because there was no answer in time or the
// leader changed.
func (r *Reads) Slow() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slow
}

// Stop fails every read with ErrStopped.
func (r *Reads) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	for _, c := range append(r.waiting, r.round...) {
		c <- ErrStopped
	}
	for _, w := range r.confirmed {
		for _, c := range w.waiters {
			c <- ErrStopped
		}
	}
	r.waiting, r.round, r.confirmed = nil, nil, nil
}

// start begins a round if reads wait and none is under way. With again it also repeats
// one that is under way. It returns the context for raft's ReadIndex; nil: there is no
// round to begin.
func (r *Reads) start(again bool) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.round) > 0 && !again {
		return nil
	}
	if len(r.round) == 0 && len(r.waiting) == 0 {
		return nil
	}
	if len(r.round) > 0 {
		r.slow++ // the first answer may be on its way still, and counts as well
	} else {
		r.round, r.waiting = r.waiting, nil
		r.roundSeq++
	}
	r.roundTicks = 0
	b := binary.BigEndian.AppendUint64(nil, r.origin.Member)
	b = binary.BigEndian.AppendUint64(b, r.origin.Incarnation)
	return binary.BigEndian.AppendUint64(b, r.roundSeq)
}

// setLeadsAlone sets whether this member leads as the only voter, and the commit index.
// It has to be called before any message tells other members.
func (r *Reads) setLeadsAlone(alone bool, committed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leadsAlone, r.committed = alone, committed
}

// tick counts a tick, and tells whether the round that is under way is overdue.
func (r *Reads) tick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.round) == 0 {
		return false
	}
	r.roundTicks++
	return r.roundTicks >= readRetryTicks
}

// confirm takes raft's answer to the round with this context; answers to
// earlier rounds, or to an earlier run of this member, are ignored.
func (r *Reads) confirm(context []byte, index uint64) {
	if len(context) != 24 ||
		binary.BigEndian.Uint64(context) != r.origin.Member ||
		binary.BigEndian.Uint64(context[8:]) != r.origin.Incarnation {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if binary.BigEndian.Uint64(context[16:]) != r.roundSeq || len(r.round) == 0 {
		return
	}
	waiters := r.round
	r.round = nil
	if index <= r.applied {
		release(waiters)
		return
	}
	r.confirmed = append(r.confirmed, confirmedRound{index, waiters})
}

// advance notes the applied index, and releases the reads that waited for it.
func (r *Reads) advance(applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = applied
	kept := r.confirmed[:0]
	for _, c := range r.confirmed {
		if c.index <= applied {
			release(c.waiters)
		} else {
			kept = append(kept, c)
		}
	}
	clear(r.confirmed[len(kept):])
	r.confirmed = kept
}

func release(waiters []chan error) {
	for _, c := range waiters {
		c <- nil
	}
}
