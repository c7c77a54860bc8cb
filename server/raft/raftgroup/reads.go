package raftgroup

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
	// queuedReadChs holds the result channels of the reads that wait for the next ReadIndex round to start.
	queuedReadChs []chan error
	// inflightReadChs holds the result channels of the reads that wait for the ReadIndex round in flight.
	// inflightRoundSeq is the sequence number of that round.
	inflightReadChs  []chan error
	inflightRoundSeq uint64
	// inflightRoundTicks counts the ticks since the ReadIndex request in flight was last sent.
	inflightRoundTicks int
	// confirmedRounds holds the ReadIndex rounds whose read index the leader has confirmed, but this member
	// has not applied yet.
	confirmedRounds []confirmedReadRound
	// abandonedReadChs holds the channels of the reads whose callers have stopped waiting. Once there are
	// more than maxAbandonedReads, they are removed from queuedReadChs, inflightReadChs and confirmedRounds
	// in one pass.
	abandonedReadChs map[<-chan error]struct{}
	appliedIndex     uint64
	// isSoleVoter is true if this member is the leader and the only voter, and has committed an entry in its
	// term. No other member can commit entries then, so reads need no ReadIndex round.
	isSoleVoter bool
	// commitIndex is this member's commit index. While isSoleVoter is true, no other member knows a higher one.
	commitIndex uint64
	stopped     bool
	// retryCount counts the ReadIndex requests that were resent.
	retryCount uint64
}

type confirmedReadRound struct {
	readIndex uint64
	waiterChs []chan error
}

// readRetryTicks is the number of ticks without a response after which a ReadIndex request is resent. The
// request or its response may have been lost, or a new leader may have dropped it.
const readRetryTicks = 5

// maxAbandonedReads is how many timed-out or canceled reads may stay queued before Abandon removes them.
// Without this limit, they would accumulate while there is no leader or the disk is stalled.
const maxAbandonedReads = 1024

// NewReadIndexTracker returns the ReadIndexTracker for a member that is starting with the given applied
// index.
func NewReadIndexTracker(origin state.ProposerID, applied uint64) *ReadIndexTracker {
	return &ReadIndexTracker{requester: origin, appliedIndex: applied, abandonedReadChs: map[<-chan error]struct{}{}}
}

// completedReadCh is a closed channel, which Add returns for every read that can be served immediately.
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
	r.queuedReadChs = slices.DeleteFunc(r.queuedReadChs, isAbandoned)
	r.inflightReadChs = slices.DeleteFunc(r.inflightReadChs, isAbandoned)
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

// RetryCount returns the number of ReadIndex requests that were resent after a timeout or a leader change.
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
	r.queuedReadChs = nil
	r.inflightReadChs = nil
	r.confirmedRounds = nil
}

// startRound starts a ReadIndex round if reads are queued and no round is in flight. If retry is true and a
// round is in flight, it repeats that round. It returns the request context to pass to RawNode.ReadIndex, or
// nil if there is nothing to send.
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
		r.retryCount++ // reuse the ReadIndex request's sequence number, so that a late response to the first attempt still counts
	} else {
		r.inflightReadChs = r.queuedReadChs
		r.queuedReadChs = nil
		r.inflightRoundSeq++
	}
	r.inflightRoundTicks = 0
	b := binary.BigEndian.AppendUint64(nil, r.requester.MemberID)
	b = binary.BigEndian.AppendUint64(b, r.requester.ProcessIncarnation)
	return binary.BigEndian.AppendUint64(b, r.inflightRoundSeq)
}

// setSoleVoter records whether this member is the only voter, and its commit index. It must be called before
// any message reveals that commit index to other members, or a read here could miss a write that they already
// serve.
func (r *ReadIndexTracker) setSoleVoter(alone bool, committed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isSoleVoter = alone
	r.commitIndex = committed
}

// tick advances the retry timer by one tick, and reports whether the ReadIndex request in flight should be
// resent.
func (r *ReadIndexTracker) tick() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.inflightReadChs) == 0 {
		return false
	}
	r.inflightRoundTicks++
	return r.inflightRoundTicks >= readRetryTicks
}

// confirmRound handles the response to a ReadIndex request: the round's reads may be served once index is
// applied. Responses to earlier rounds, or to requests from before this member restarted, are ignored.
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
