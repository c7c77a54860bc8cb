package replica

import (
	"go.etcd.io/raft/v3/raftpb"
)

// returned holds proposals that raft has refused or that the transport could not send. They
// are in no log and in no message, so they can be proposed again without being applied twice.
//
// No write may take effect long after its client was told that it failed, since newer writes
// may have come in between. So this member keeps its own commands only while somebody waits
// for them. It cannot know whether somebody waits for other members' entries, so it keeps
// these only for as long as a change of the leader takes.
type returned struct {
	electionTicks int
	ticks         int
	// own has entries of this member, by their first sequence number. Their commands are
	// queued again at the next tick; the leader can hardly be reached any sooner.
	own []uint64
	// blocked says that entries could not be sent to this leader. Then only one entry is
	// proposed at each tick, until one is sent. probed says that this was done since the
	// last tick.
	blocked, probed bool
	// others has entries of other members, the oldest first.
	others      []returnedEntry
	othersBytes int
	// pausedUntil is the tick at which this member proposes again after a pause.
	pausedUntil int
}

type returnedEntry struct {
	*raftpb.Entry
	// until is the tick at which the entry is dropped. Its proposer times out.
	until int
}

// Entries of other members are kept for returnedElections election timeouts.
const returnedElections = 2

func (b *returned) tick(p *Proposals) {
	b.ticks++
	if b.probed && len(b.own) == 0 {
		b.blocked = false
	}
	b.probed = false
	p.takeBackAll(b.own)
	b.own = nil
	for len(b.others) > 0 && b.others[0].until <= b.ticks {
		b.dropOldest()
	}
}

func (b *returned) dropOldest() {
	b.othersBytes -= len(b.others[0].GetData())
	b.others = dropFirst(b.others, 1)
}

// refused takes back forwarded entries that raft did not accept.
func (b *returned) refused(p *Proposals, entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := p.isOwn(e); own {
			p.unsent(seq)
			b.own = append(b.own, seq)
		} else if len(b.others) == 0 || b.othersBytes+len(e.GetData()) <= p.limitBytes {
			b.others = append(b.others, returnedEntry{e, b.ticks + returnedElections*b.electionTicks})
			b.othersBytes += len(e.GetData())
		}
	}
}

// propose gives the entries of other members to raft.
func (b *returned) propose(r *Replica) {
	for len(b.others) > 0 {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &r.id, Entries: []*raftpb.Entry{b.others[0].Entry}}
		if r.node.Step(m) != nil {
			return
		}
		b.dropOldest()
	}
}

func (b *returned) paused() bool { return b.ticks < b.pausedUntil }

// Unsent takes back forwarded proposals that could not be sent. It drops proposals of
// other members; only a member that led a moment ago has any.
func (r *Replica) Unsent(entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := r.Proposals.isOwn(e); own {
			r.Proposals.unsent(seq)
			r.returned.own, r.returned.blocked = append(r.returned.own, seq), true
		}
	}
}

// Paused notes that this member did nothing for long, for example because its process was
// stopped. Clients may have given up meanwhile, which it learns only now. So its commands
// wait for some ticks, and entries of other members are dropped.
func (r *Replica) Paused() {
	b := &r.returned
	b.others, b.othersBytes = nil, 0
	b.pausedUntil = b.ticks + max(2, b.electionTicks/2)
}
