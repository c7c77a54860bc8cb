package replica

import (
	"go.etcd.io/raft/v3/raftpb"
)

// retryQueue holds proposals that Raft dropped or the transport could not send. They are not in any log or
// message, so they can be proposed again without being applied twice.
//
// A write must not take effect long after its client was told that it failed, because newer writes may have
// followed. This member therefore keeps its own commands only while a client is waiting for them. It cannot
// know that for entries forwarded by other members, so it keeps those only for about as long as a leader
// change takes.
type retryQueue struct {
	electionTicks int
	ticks         int
	// own lists this member's entries by first sequence number. Their commands are requeued on the next tick,
	// since the leader is unlikely to be reachable sooner.
	own []uint64
	// isLeaderUnreachable is set if entries could not be sent to the current leader. Only one entry per tick
	// is then proposed, as a probe, until one is sent. sentProbeThisTick is set if that has happened since
	// the last tick.
	blocked, probed bool
	// forwarded holds the entries of other members, oldest first.
	forwarded      []retryEntry
	forwardedBytes int
	// pausedUntil is the tick at which this member resumes proposing after a pause.
	pausedUntil int
}

type retryEntry struct {
	*raftpb.Entry
	// expiryTick is the tick at which the entry is dropped. Its proposer then times out.
	expiryTick int
}

// Entries of other members are kept for retryElectionTimeouts election timeouts.
const retryElectionTimeouts = 2

func (b *retryQueue) tick(p *Proposals) {
	b.ticks++
	if b.probed && len(b.own) == 0 {
		b.blocked = false
	}
	b.probed = false
	p.requeueAll(b.own)
	b.own = nil
	for len(b.forwarded) > 0 && b.forwarded[0].expiryTick <= b.ticks {
		b.dropOldest()
	}
}

func (b *retryQueue) dropOldest() {
	b.forwardedBytes -= len(b.forwarded[0].GetData())
	b.forwarded = dropFirst(b.forwarded, 1)
}

// addDropped queues forwarded entries that Raft dropped.
func (b *retryQueue) addDropped(p *Proposals, entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := p.isOwn(e); own {
			p.markUnsent(seq)
			b.own = append(b.own, seq)
		} else if len(b.forwarded) == 0 || b.forwardedBytes+len(e.GetData()) <= p.limitBytes {
			b.forwarded = append(b.forwarded, retryEntry{e, b.ticks + retryElectionTimeouts*b.electionTicks})
			b.forwardedBytes += len(e.GetData())
		}
	}
}

// propose passes the entries of other members to Raft again.
func (b *retryQueue) propose(r *Replica) {
	for len(b.forwarded) > 0 {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &r.id, Entries: []*raftpb.Entry{b.forwarded[0].Entry}}
		if r.node.Step(m) != nil {
			return
		}
		b.dropOldest()
	}
}

func (b *retryQueue) paused() bool { return b.ticks < b.pausedUntil }

// ProposalNotSent queues this member's forwarded proposals that could not be sent for a retry. It drops the
// proposals of other members, which only a member that was recently the leader has.
func (r *Replica) ProposalNotSent(entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := r.Proposals.isOwn(e); own {
			r.Proposals.markUnsent(seq)
			r.retries.own, r.retries.blocked = append(r.retries.own, seq), true
		}
	}
}

// Paused handles a long pause of this member, for example because its process was suspended. Clients may have
// given up in the meantime, which the member learns only now. It therefore holds back its own commands for a
// few ticks, and drops the entries of other members.
func (r *Replica) Paused() {
	b := &r.retries
	b.forwarded, b.forwardedBytes = nil, 0
	b.pausedUntil = b.ticks + max(2, b.electionTicks/2)
}
