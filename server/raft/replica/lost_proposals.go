package replica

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

// lostProposalTimeoutTicks is how many ticks a follower waits for a possibly lost proposal to appear in its log. A
// leader that has reconnected sends its log within two ticks.
const lostProposalTimeoutTicks = 5

// leaderDisconnect records this member's state when the connection to the leader closed, which may have lost
// forwarded proposals.
type leaderDisconnect struct {
	// term is the Raft term at that time, and nextProposalSeq the next sequence number.
	term, nextProposalSeq uint64
	// detectorTick is the value of lostProposalDetector.elapsedTicks at that time.
	detectorTick int
}

// lostProposalDetector is the part of ProposalTracker that times out proposals that may have been lost in a
// disconnect.
type lostProposalDetector struct {
	// hasPossiblyLostProposals is set while any proposal may have been lost. It is written with ProposalTracker.mu held.
	hasPossiblyLostProposals atomic.Bool
	// elapsedTicks counts the ticks during which a leader was known and proposals were possibly lost. It is guarded
	// by ProposalTracker.mu.
	elapsedTicks int
}

// formerLeader is a member that is no longer the leader. Only proposals with sequence numbers below endSeq
// were sent to it.
type formerLeader struct {
	id, endProposalSeq uint64
}

// markInFlightAsPossiblyLost marks the proposals before endSeq as possibly lost, because the connection over
// which they were forwarded has closed.
func (p *ProposalTracker) markInFlightAsPossiblyLost(term, endSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &leaderDisconnect{term: term, nextProposalSeq: p.nextSeq, detectorTick: p.lossDetector.elapsedTicks}
	for _, e := range p.inflightEntriesBySeq {
		if e.firstSeq < endSeq && e.logIndex == 0 && e.possiblyLostSince == nil {
			e.possiblyLostSince = d
			p.lossDetector.hasPossiblyLostProposals.Store(true)
		}
	}
}

// markUnsent records that a proposal was never sent. It no longer counts as possibly lost, and will be
// proposed again.
func (p *ProposalTracker) markUnsent(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.inflightEntriesBySeq[firstSeq]; e != nil {
		e.possiblyLostSince = nil
	}
}

// observeAppend inspects entries that are being appended to this member's log. It fails the possibly lost
// proposals that would have preceded them but are missing.
func (p *ProposalTracker) observeAppend(entries ...*raftpb.Entry) {
	var lastTerm, newestSeq uint64
	for _, entry := range entries {
		lastTerm = entry.GetTerm()
		if firstSeq, own := p.isOwnEntry(entry); own {
			newestSeq = max(newestSeq, firstSeq)
			p.mu.Lock()
			if e := p.inflightEntriesBySeq[firstSeq]; e != nil {
				e.logIndex, e.possiblyLostSince = entry.GetIndex(), nil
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

// tick fails the possibly lost proposals that have not appeared in the log within lostProposalTimeoutTicks.
// It is called on every tick while a leader is known.
func (p *ProposalTracker) tick() {
	if !p.lossDetector.hasPossiblyLostProposals.Load() {
		return
	}
	p.mu.Lock()
	p.lossDetector.elapsedTicks++
	lost := p.finishLostProposals(func(d *leaderDisconnect) bool {
		return p.lossDetector.elapsedTicks-d.detectorTick > lostProposalTimeoutTicks
	})
	p.mu.Unlock()
	deliverReplies(lost, connectionLostReply)
}

func connectionLostReply(int) ProposalReply { return ProposalReply{Err: ErrConnectionLost} }

// finishLostProposals finishes and returns the waiters of the possibly lost proposals for which isLost returns true.
// The caller must hold mu, and call deliverReplies after releasing it.
func (p *ProposalTracker) finishLostProposals(isLost func(*leaderDisconnect) bool) (waiters []*ProposalWaiter) {
	if !p.lossDetector.hasPossiblyLostProposals.Load() {
		return nil
	}
	var lost []uint64
	anyInDoubt := false
	for seq, e := range p.inflightEntriesBySeq {
		switch {
		case e.possiblyLostSince == nil:
		case isLost(e.possiblyLostSince):
			lost = append(lost, seq)
		default:
			anyInDoubt = true
		}
	}
	p.lossDetector.hasPossiblyLostProposals.Store(anyInDoubt)
	slices.Sort(lost) // reply in the order of Add
	for _, seq := range lost {
		e := p.inflightEntriesBySeq[seq]
		p.failedCount.Add(uint64(e.unfinishedWaiterCount))
		waiters = append(waiters, e.waiters...)
	}
	p.finishWaiters(waiters)
	return waiters
}
