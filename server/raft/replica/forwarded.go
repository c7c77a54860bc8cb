package replica

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// A follower sends its entries to the leader once. If the connection ends, entries that were
// on their way may be lost without notice. The follower cannot send them again, because the
// leader may have received them after all. But it can find out soon, so that its clients
// need not wait for the request timeout: an entry that the leader has received appears in
// the follower's log before all entries that the leader received later.

// doubtTicks is for how many ticks a follower waits until an entry in doubt appears in its
// log. A leader that is connected again sends its log within two.
const doubtTicks = 5

// doubt records the state of a member when it began to doubt that its entries had reached the
// leader.
type doubt struct {
	// term was the current one, and nextSeq the next sequence number.
	term, nextSeq uint64
	// tick is the value of doubts.ticks.
	tick int
}

// doubts belongs to Proposals.
type doubts struct {
	// any says that there are entries in doubt. It is written with Proposals.mu held.
	any atomic.Bool
	// ticks counts the ticks with a known leader and entries in doubt. Guarded by
	// Proposals.mu.
	ticks int
}

// pastLeader is a member that has stopped leading. No entry from endSeq on was sent to it.
type pastLeader struct {
	id, endSeq uint64
}

// disconnected notes that a connection has ended on which the entries before endSeq were sent.
// They may be lost.
func (p *Proposals) disconnected(term, endSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &doubt{term: term, nextSeq: p.nextSeq, tick: p.doubts.ticks}
	for _, e := range p.inflight {
		if e.seq < endSeq && e.index == 0 && e.doubt == nil {
			e.doubt = d
			p.doubts.any.Store(true)
		}
	}
}

// unsent notes that an entry was not sent. It will be proposed again.
func (p *Proposals) unsent(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.inflight[firstSeq]; e != nil {
		e.doubt = nil
	}
}

// appended notes entries that are appended to this member's log. It fails the entries in
// doubt that are not among them, and would have come earlier.
func (p *Proposals) appended(entries ...*raftpb.Entry) {
	var lastTerm, newestSeq uint64
	for _, entry := range entries {
		lastTerm = entry.GetTerm()
		if firstSeq, own := p.isOwn(entry); own {
			newestSeq = max(newestSeq, firstSeq)
			p.mu.Lock()
			if e := p.inflight[firstSeq]; e != nil {
				e.index, e.doubt = entry.GetIndex(), nil
			}
			p.mu.Unlock()
		}
	}
	if !p.doubts.any.Load() {
		return
	}
	p.mu.Lock()
	lost := p.endLost(func(d *doubt) bool { return lastTerm > d.term || newestSeq >= d.nextSeq })
	p.mu.Unlock()
	reply(lost, connectionLost)
}

// tick is called at each tick while a leader is known. It fails the entries that have been
// in doubt for too long.
func (p *Proposals) tick() {
	if !p.doubts.any.Load() {
		return
	}
	p.mu.Lock()
	p.doubts.ticks++
	lost := p.endLost(func(d *doubt) bool { return p.doubts.ticks-d.tick > doubtTicks })
	p.mu.Unlock()
	reply(lost, connectionLost)
}

func connectionLost(int) Reply { return Reply{Err: ErrConnectionLost} }

// endLost ends the waiters of entries in doubt that are lost. The caller holds mu, and
// calls reply once it has released mu.
func (p *Proposals) endLost(isLost func(*doubt) bool) (waiters []*Waiter) {
	if !p.doubts.any.Load() {
		return nil
	}
	var lost []uint64
	left := false
	for seq, e := range p.inflight {
		switch {
		case e.doubt == nil:
		case isLost(e.doubt):
			lost = append(lost, seq)
		default:
			left = true
		}
	}
	p.doubts.any.Store(left)
	slices.Sort(lost) // to answer in the order of Add
	for _, seq := range lost {
		e := p.inflight[seq]
		p.failed.Add(uint64(e.open))
		waiters = append(waiters, e.waiters...)
	}
	p.end(waiters)
	return waiters
}
