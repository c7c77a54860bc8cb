package raftgroup

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// A follower forwards each proposal to the leader only once. When the connection closes, proposals in flight
// may be lost silently. The follower cannot resend them, because the leader may have received them after all.
// It can, however, detect the loss early, so that clients need not wait for the request timeout: a proposal
// that the leader received appears in the follower's log before all proposals that the leader received later.
// Until then, the proposal counts as possibly lost.

// lostProposalTimeoutTicks is how many ticks a follower waits, after losing its connection to the leader, for
// a forwarded proposal to appear in its log before it fails the proposal. A leader that has reconnected sends
// its log within two ticks.
const lostProposalTimeoutTicks = 5

// leaderDisconnect records this member's state at the moment when its connection to the leader closed.
// Proposals that were being forwarded at that moment may have been lost.
type leaderDisconnect struct {
	// term is the Raft term when the connection closed, and nextProposalSeq is the sequence number of the
	// first proposal made after that.
	term, nextProposalSeq uint64
	// disconnectedAtTick is the tick at which the connection to the leader closed, as counted by
	// lostProposalDetector.elapsedTicks.
	disconnectedAtTick int
}

// lostProposalDetector times out the forwarded proposals that may have been lost when the connection to the
// leader closed. It is part of ProposalTracker.
type lostProposalDetector struct {
	// hasPossiblyLostProposals is true while any forwarded proposal may have been lost because the connection
	// to the leader closed. It is written with ProposalTracker.mu held.
	hasPossiblyLostProposals atomic.Bool
	// elapsedTicks is the clock for timing out possibly lost proposals. It advances only while there are such
	// proposals and a leader is known. It is guarded by ProposalTracker.mu.
	elapsedTicks int
}

// formerLeader identifies the previous leader. endProposalSeq is an exclusive upper bound on the sequence
// numbers of the proposals that this member forwarded to it.
type formerLeader struct {
	id, endProposalSeq uint64
}

// markInFlightAsPossiblyLost is called when the connection to the leader has closed. It marks the proposals
// with sequence numbers below endSeq as possibly lost, unless they are already in this member's log.
func (p *ProposalTracker) markInFlightAsPossiblyLost(term, endSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &leaderDisconnect{term: term, nextProposalSeq: p.nextSeq, disconnectedAtTick: p.lossDetector.elapsedTicks}
	for _, e := range p.inflightEntriesBySeq {
		if e.firstSeq < endSeq && e.logIndex == 0 && e.disconnectWhileInFlight == nil {
			e.disconnectWhileInFlight = d
			p.lossDetector.hasPossiblyLostProposals.Store(true)
		}
	}
}

// markUnsent records that a proposed entry was never sent to the leader. The entry can safely be proposed
// again, so it is no longer treated as possibly lost.
func (p *ProposalTracker) markUnsent(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.inflightEntriesBySeq[firstSeq]; e != nil {
		e.disconnectWhileInFlight = nil
	}
}

// observeAppend is called with the entries that are being appended to this member's log, and records the
// indexes of those that this member proposed. It also detects proposals that were lost when the connection to
// the leader closed. Such a proposal fails if it is still missing when a later proposal, or an entry of a
// later term, arrives.
func (p *ProposalTracker) observeAppend(entries ...*raftpb.Entry) {
	var lastTerm, newestSeq uint64
	for _, entry := range entries {
		lastTerm = entry.GetTerm()
		if firstSeq, own := p.isOwnEntry(entry); own {
			newestSeq = max(newestSeq, firstSeq)
			p.mu.Lock()
			if e := p.inflightEntriesBySeq[firstSeq]; e != nil {
				e.logIndex = entry.GetIndex()
				e.disconnectWhileInFlight = nil
			}
			p.mu.Unlock()
		}
	}
	if !p.lossDetector.hasPossiblyLostProposals.Load() {
		return
	}
	p.mu.Lock()
	lost := p.finishLostProposals(func(d *leaderDisconnect) bool { return lastTerm > d.term || newestSeq >= d.nextProposalSeq })
	p.mu.Unlock()
	deliverReplies(lost, connectionLostReply)
}

// tick fails the proposals that were in flight when the leader connection closed and have not appeared in the
// log within lostProposalTimeoutTicks. It is called on every tick while a leader is known.
func (p *ProposalTracker) tick() {
	if !p.lossDetector.hasPossiblyLostProposals.Load() {
		return
	}
	p.mu.Lock()
	p.lossDetector.elapsedTicks++
	lost := p.finishLostProposals(func(d *leaderDisconnect) bool {
		return p.lossDetector.elapsedTicks-d.disconnectedAtTick > lostProposalTimeoutTicks
	})
	p.mu.Unlock()
	deliverReplies(lost, connectionLostReply)
}

func connectionLostReply(int) ProposalReply { return ProposalReply{Err: ErrConnectionLost} }

// finishLostProposals stops tracking the proposals that were lost when the connection to the leader closed,
// and returns their waiters. The function isLost decides this for each proposal that was in flight at the
// time. The caller must hold mu, and pass the result to deliverReplies after releasing it.
func (p *ProposalTracker) finishLostProposals(isLost func(*leaderDisconnect) bool) (waiters []*ProposalWaiter) {
	if !p.lossDetector.hasPossiblyLostProposals.Load() {
		return nil
	}
	var lost []uint64
	anyInDoubt := false
	for seq, e := range p.inflightEntriesBySeq {
		switch {
		case e.disconnectWhileInFlight == nil:
		case isLost(e.disconnectWhileInFlight):
			lost = append(lost, seq)
		default:
			anyInDoubt = true
		}
	}
	p.lossDetector.hasPossiblyLostProposals.Store(anyInDoubt)
	slices.Sort(lost) // reply in the order in which the proposals were made
	for _, seq := range lost {
		e := p.inflightEntriesBySeq[seq]
		p.failedCount.Add(uint64(e.unfinishedWaiterCount))
		waiters = append(waiters, e.waiters...)
	}
	p.finishWaiters(waiters)
	return waiters
}
