package replica

import (
	"encoding/binary"
	"slices"
	"sync"

	"metastore.io/metastore/server/store/state"
)

// ReadIndexTracker determines when linearizable reads may be served. One ReadIndex round serves all reads that are
// queued when it starts. A read that arrives during a round waits for the next one, because the running
// round's index may be older than writes that were acknowledged before the read (invariant 7 in
// ARCHITECTURE.md). All methods are safe for concurrent use.
type ReadIndexTracker struct {
	requester state.ProposerID

	mu sync.Mutex
	// queuedReadChs holds the reads for the next round.
	queuedReadChs []chan error
	// inflightReadChs holds the reads of the round in flight, and inflightRoundSeq is its sequence number.
	inflightReadChs  []chan error
	inflightRoundSeq uint64
	// inflightRoundTicks counts the ticks since the round started.
	inflightRoundTicks int
	// confirmedRounds holds the rounds whose read index is known but not yet applied.
	confirmedRounds []confirmedReadRound
	// abandonedReadChs holds the abandoned reads until they are removed from queuedReadChs, inflightReadChs and
	// confirmedRounds.
	abandonedReadChs map[<-chan error]struct{}
	appliedIndex     uint64
	// isSoleVoter is set if this member is the only voter and, as the leader, has committed an entry in its
	// term, so that no other member can commit entries. commitIndex is at least the commit index that any
	// other member knows.
	isSoleVoter bool
	commitIndex uint64
	stopped     bool
	// retryCount counts the rounds that were retried.
	retryCount uint64
}

type confirmedReadRound struct {
	readIndex uint64
	waiterChs []chan error
}

// readRetryTicks is the number of ticks without a response after which a round is retried. Its messages may
// have been lost, or dropped by a new leader.
const readRetryTicks = 5

// maxAbandonedReads limits the abandoned reads that are kept. Nothing else removes them while there is no
// leader or the disk is stalled.
const maxAbandonedReads = 1024

// NewReadIndexTracker returns the ReadIndexTracker for one run of a member.
func NewReadIndexTracker(origin state.ProposerID, applied uint64) *ReadIndexTracker {
	return &ReadIndexTracker{requester: origin, appliedIndex: applied, abandonedReadChs: map[<-chan error]struct{}{}}
}

// completedReadCh is the closed channel of a read that does not have to wait.
var completedReadCh = func() chan error { c := make(chan error); close(c); return c }()

// Add queues a linearizable read. The channel receives nil once the read may be served from the state
// machine, or an error if it failed. Unless the channel is ready immediately, the caller must wake the raft
// goroutine.
func (r *ReadIndexTracker) Add() (<-chan error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return nil, ErrStopped
	}
	if r.canReadNow() {
		return completedReadCh, nil
	}
	c := make(chan error, 1)
	r.queuedReadChs = append(r.queuedReadChs, c)
	return c, nil
}

// CanReadNow reports whether a linearizable read needs no ReadIndex round, which is the case on a leader that
// is the only voter and has applied all committed entries.
func (r *ReadIndexTracker) CanReadNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.stopped && r.canReadNow()
}

func (r *ReadIndexTracker) canReadNow() bool { return r.isSoleVoter && r.commitIndex <= r.appliedIndex }

// Abandon stops waiting for a read.
func (r *ReadIndexTracker) Abandon(c <-chan error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abandonedReadChs[c] = struct{}{}
	if len(r.abandonedReadChs) <= maxAbandonedReads {
		return
	}
	isAbandoned := func(c chan error) bool {
		_, isAbandoned := r.abandonedReadChs[c]
		return isAbandoned
	}
	r.queuedReadChs, r.inflightReadChs = slices.DeleteFunc(r.queuedReadChs, isAbandoned), slices.DeleteFunc(r.inflightReadChs, isAbandoned)
	for i := range r.confirmedRounds {
		r.confirmedRounds[i].waiterChs = slices.DeleteFunc(r.confirmedRounds[i].waiterChs, isAbandoned)
	}
	r.confirmedRounds = slices.DeleteFunc(r.confirmedRounds, func(c confirmedReadRound) bool { return len(c.waiterChs) == 0 })
	clear(r.abandonedReadChs)
}

// WaitApplied returns a channel that receives nil once this member has applied index. The entry must be known
// to be committed, so no ReadIndex round is needed.
func (r *ReadIndexTracker) WaitApplied(index uint64) (<-chan error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return nil, ErrStopped
	}
	c := make(chan error, 1)
	if index <= r.appliedIndex {
		c <- nil
	} else {
		r.confirmedRounds = append(r.confirmedRounds, confirmedReadRound{index, []chan error{c}})
	}
	return c, nil
}

// RetryCount returns the number of rounds that were retried after a timeout or a leader change.
func (r *ReadIndexTracker) RetryCount() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.retryCount
}

// Stop fails every read with ErrStopped.
func (r *ReadIndexTracker) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	for _, c := range append(r.queuedReadChs, r.inflightReadChs...) {
		c <- ErrStopped
	}
	for _, w := range r.confirmedRounds {
		for _, c := range w.waiterChs {
			c <- ErrStopped
		}
	}
	r.queuedReadChs, r.inflightReadChs, r.confirmedRounds = nil, nil, nil
}

// startRound starts a round if reads are queued and no round is in flight. With retry, it also resends the round
// in flight. It returns the request context for raft's ReadIndex, or nil if there is nothing to send.
func (r *ReadIndexTracker) startRound(retry bool) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.inflightReadChs) > 0 && !retry {
		return nil
	}
	if len(r.inflightReadChs) == 0 && len(r.queuedReadChs) == 0 {
		return nil
	}
	if len(r.inflightReadChs) > 0 {
		r.retryCount++ // the response to the first attempt may still arrive, and is equally valid
	} else {
		r.inflightReadChs, r.queuedReadChs = r.queuedReadChs, nil
		r.inflightRoundSeq++
	}
	r.inflightRoundTicks = 0
	b := binary.BigEndian.AppendUint64(nil, r.requester.MemberID)
	b = binary.BigEndian.AppendUint64(b, r.requester.ProcessIncarnation)
	return binary.BigEndian.AppendUint64(b, r.inflightRoundSeq)
}

// setSoleVoter sets isSoleVoter and the commit index. It must be called before any message reveals that index
// to other members.
func (r *ReadIndexTracker) setSoleVoter(alone bool, committed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isSoleVoter, r.commitIndex = alone, committed
}

// tick counts a tick, and reports whether the round in flight should be retried.
func (r *ReadIndexTracker) tick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.inflightReadChs) == 0 {
		return false
	}
	r.inflightRoundTicks++
	return r.inflightRoundTicks >= readRetryTicks
}

// confirmRound handles Raft's response to the round with the given request context. Responses to earlier rounds or
// to an earlier run of this member are ignored.
func (r *ReadIndexTracker) confirmRound(context []byte, index uint64) {
	if len(context) != 24 ||
		binary.BigEndian.Uint64(context) != r.requester.MemberID ||
		binary.BigEndian.Uint64(context[8:]) != r.requester.ProcessIncarnation {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if binary.BigEndian.Uint64(context[16:]) != r.inflightRoundSeq || len(r.inflightReadChs) == 0 {
		return
	}
	waiters := r.inflightReadChs
	r.inflightReadChs = nil
	if index <= r.appliedIndex {
		releaseReadWaiters(waiters)
		return
	}
	r.confirmedRounds = append(r.confirmedRounds, confirmedReadRound{index, waiters})
}

// advanceAppliedIndex records the applied index, and releases the reads that were waiting for it.
func (r *ReadIndexTracker) advanceAppliedIndex(applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.appliedIndex = applied
	pending := r.confirmedRounds[:0]
	for _, c := range r.confirmedRounds {
		if c.readIndex <= applied {
			releaseReadWaiters(c.waiterChs)
		} else {
			pending = append(pending, c)
		}
	}
	clear(r.confirmedRounds[len(pending):])
	r.confirmedRounds = pending
}

func releaseReadWaiters(waiters []chan error) {
	for _, c := range waiters {
		c <- nil
	}
}
