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

// maxDoubtTicks is how many ticks a follower waits for a possibly lost proposal to appear in its log. A
// leader that has reconnected sends its log within two ticks.
const maxDoubtTicks = 5

// leaderDisconnect records this member's state when the connection to the leader closed, which may have lost
// forwarded proposals.
type disconnect struct {
	// term is the Raft term at that time, and nextProposalSeq the next sequence number.
	term, nextSeq uint64
	// tick is the value of lostProposalDetector.elapsedTicks at that time.
	tick int
}

// lostProposalDetector is the part of ProposalTracker that times out proposals that may have been lost in a
// disconnect.
type doubtTracker struct {
	// active is set while any proposal may have been lost. It is written with ProposalTracker.mu held.
	active atomic.Bool
	// ticks counts the ticks during which a leader was known and proposals were possibly lost. It is guarded
	// by ProposalTracker.mu.
	ticks int
}

// formerLeader is a member that is no longer the leader. Only proposals with sequence numbers below endSeq
// were sent to it.
type formerLeader struct {
	id, endSeq uint64
}

// markInFlightAsPossiblyLost marks the proposals before endSeq as possibly lost, because the connection over
// which they were forwarded has closed.
func (p *Proposals) disconnected(term, endSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &disconnect{term: term, nextSeq: p.nextSeq, tick: p.doubts.ticks}
	for _, e := range p.inflight {
		if e.seq < endSeq && e.index == 0 && e.inDoubtSince == nil {
			e.inDoubtSince = d
			p.doubts.active.Store(true)
		}
	}
}

// markUnsent records that a proposal was never sent. It no longer counts as possibly lost, and will be
// proposed again.
func (p *Proposals) markUnsent(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.inflight[firstSeq]; e != nil {
		e.inDoubtSince = nil
	}
}

// observeAppend inspects entries that are being appended to this member's log. It fails the possibly lost
// proposals that would have preceded them but are missing.
func (p *Proposals) observeAppend(entries ...*raftpb.Entry) {
	var lastTerm, newestSeq uint64
	for _, entry := range entries {
		lastTerm = entry.GetTerm()
		if firstSeq, own := p.isOwn(entry); own {
			newestSeq = max(newestSeq, firstSeq)
			p.mu.Lock()
			if e := p.inflight[firstSeq]; e != nil {
				e.index, e.inDoubtSince = entry.GetIndex(), nil
			}
			p.mu.Unlock()
		}
	}
	if !p.doubts.active.Load() {
		return
	}
	p.mu.Lock()
	lost := p.finishLost(func(d *disconnect) bool { return lastTerm > d.term || newestSeq >= d.nextSeq })
	p.mu.Unlock()
	deliverReplies(lost, connectionLost)
}

// tick fails the possibly lost proposals that have not appeared in the log within lostProposalTimeoutTicks.
// It is called on every tick while a leader is known.
func (p *Proposals) tick() {
	if !p.doubts.active.Load() {
		return
	}
	p.mu.Lock()
	p.doubts.ticks++
	lost := p.finishLost(func(d *disconnect) bool { return p.doubts.ticks-d.tick > maxDoubtTicks })
	p.mu.Unlock()
	deliverReplies(lost, connectionLost)
}

func connectionLost(int) Reply { return Reply{Err: ErrConnectionLost} }

// finishLost finishes and returns the waiters of the possibly lost proposals for which isLost returns true.
// The caller must hold mu, and call deliverReplies after releasing it.
func (p *Proposals) finishLost(isLost func(*disconnect) bool) (waiters []*Waiter) {
	if !p.doubts.active.Load() {
		return nil
	}
	var lost []uint64
	anyInDoubt := false
	for seq, e := range p.inflight {
		switch {
		case e.inDoubtSince == nil:
		case isLost(e.inDoubtSince):
			lost = append(lost, seq)
		default:
			anyInDoubt = true
		}
	}
	p.doubts.active.Store(anyInDoubt)
	slices.Sort(lost) // reply in the order of Add
	for _, seq := range lost {
		e := p.inflight[seq]
		p.failed.Add(uint64(e.unfinished))
		waiters = append(waiters, e.waiters...)
	}
	p.finishAll(waiters)
	return waiters
}
