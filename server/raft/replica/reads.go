package replica

import (
	"encoding/binary"
	"slices"
	"sync"

	"metastore.io/metastore/server/store/state"
)

// Reads determines when linearizable reads may be served. One ReadIndex round serves all reads that are
// queued when it starts. A read that arrives during a round waits for the next one, because the running
// round's index may be older than writes that were acknowledged before the read (invariant 7 in
// ARCHITECTURE.md). All methods are safe for concurrent use.
type Reads struct {
	origin state.Origin

	mu sync.Mutex
	// waiting holds the reads for the next round.
	waiting []chan error
	// inflightReadChs holds the reads of the round in flight, and inflightRoundSeq is its sequence number.
	round    []chan error
	roundSeq uint64
	// roundTicks counts the ticks since the round started.
	roundTicks int
	// confirmed holds the rounds whose read index is known but not yet applied.
	confirmed []confirmedRound
	// abandoned holds the abandoned reads until they are removed from queuedReadChs, inflightReadChs and
	// confirmedRounds.
	abandoned map[<-chan error]struct{}
	applied   uint64
	// isSoleVoter is set if this member is the only voter and, as the leader, has committed an entry in its
	// term, so that no other member can commit entries. commitIndex is at least the commit index that any
	// other member knows.
	isSoleVoter bool
	committed   uint64
	stopped     bool
	// retries counts the rounds that were retried.
	retries uint64
}

type confirmedRound struct {
	index   uint64
	waiters []chan error
}

// readRetryTicks is the number of ticks without a response after which a round is retried. Its messages may
// have been lost, or dropped by a new leader.
const readRetryTicks = 5

// maxAbandonedReads limits the abandoned reads that are kept. Nothing else removes them while there is no
// leader or the disk is stalled.
const maxAbandonedReads = 1024

// NewReads returns the ReadIndexTracker for one run of a member.
func NewReads(origin state.Origin, applied uint64) *Reads {
	return &Reads{origin: origin, applied: applied, abandoned: map[<-chan error]struct{}{}}
}

// immediateRead is the closed channel of a read that does not have to wait.
var immediateRead = func() chan error { c := make(chan error); close(c); return c }()

// Add queues a linearizable read. The channel receives nil once the read may be served from the state
// machine, or an error if it failed. Unless the channel is ready immediately, the caller must wake the raft
// goroutine.
func (r *Reads) Add() (<-chan error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return nil, ErrStopped
	}
	if r.canReadNow() {
		return immediateRead, nil
	}
	c := make(chan error, 1)
	r.waiting = append(r.waiting, c)
	return c, nil
}

// CanReadNow reports whether a linearizable read needs no ReadIndex round, which is the case on a leader that
// is the only voter and has applied all committed entries.
func (r *Reads) CanReadNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.stopped && r.canReadNow()
}

func (r *Reads) canReadNow() bool { return r.isSoleVoter && r.committed <= r.applied }

// Abandon stops waiting for a read.
func (r *Reads) Abandon(c <-chan error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abandoned[c] = struct{}{}
	if len(r.abandoned) <= maxAbandonedReads {
		return
	}
	isAbandoned := func(c chan error) bool {
		_, isAbandoned := r.abandoned[c]
		return isAbandoned
	}
	r.waiting, r.round = slices.DeleteFunc(r.waiting, isAbandoned), slices.DeleteFunc(r.round, isAbandoned)
	for i := range r.confirmed {
		r.confirmed[i].waiters = slices.DeleteFunc(r.confirmed[i].waiters, isAbandoned)
	}
	r.confirmed = slices.DeleteFunc(r.confirmed, func(c confirmedRound) bool { return len(c.waiters) == 0 })
	clear(r.abandoned)
}

// WaitApplied returns a channel that receives nil once this member has applied index. The entry must be known
// to be committed, so no ReadIndex round is needed.
func (r *Reads) WaitApplied(index uint64) (<-chan error, error) {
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

// Retries returns the number of rounds that were retried after a timeout or a leader change.
func (r *Reads) Retries() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.retries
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

// start starts a round if reads are queued and no round is in flight. With retry, it also resends the round
// in flight. It returns the request context for raft's ReadIndex, or nil if there is nothing to send.
func (r *Reads) start(retry bool) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.round) > 0 && !retry {
		return nil
	}
	if len(r.round) == 0 && len(r.waiting) == 0 {
		return nil
	}
	if len(r.round) > 0 {
		r.retries++ // the response to the first attempt may still arrive, and is equally valid
	} else {
		r.round, r.waiting = r.waiting, nil
		r.roundSeq++
	}
	r.roundTicks = 0
	b := binary.BigEndian.AppendUint64(nil, r.origin.Member)
	b = binary.BigEndian.AppendUint64(b, r.origin.Incarnation)
	return binary.BigEndian.AppendUint64(b, r.roundSeq)
}

// setSoleVoter sets isSoleVoter and the commit index. It must be called before any message reveals that index
// to other members.
func (r *Reads) setSoleVoter(alone bool, committed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isSoleVoter, r.committed = alone, committed
}

// tick counts a tick, and reports whether the round in flight should be retried.
func (r *Reads) tick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.round) == 0 {
		return false
	}
	r.roundTicks++
	return r.roundTicks >= readRetryTicks
}

// confirm handles Raft's response to the round with the given request context. Responses to earlier rounds or
// to an earlier run of this member are ignored.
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

// advance records the applied index, and releases the reads that were waiting for it.
func (r *Reads) advance(applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = applied
	pending := r.confirmed[:0]
	for _, c := range r.confirmed {
		if c.index <= applied {
			release(c.waiters)
		} else {
			pending = append(pending, c)
		}
	}
	clear(r.confirmed[len(pending):])
	r.confirmed = pending
}

func release(waiters []chan error) {
	for _, c := range waiters {
		c <- nil
	}
}
