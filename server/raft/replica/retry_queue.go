package replica

import (
	"go.etcd.io/raft/v3/raftpb"
)

// proposalRetryQueue holds proposals that Raft dropped or the transport could not send. They are not in any log or
// message, so they can be proposed again without being applied twice.
//
// A write must not take effect long after its client was told that it failed, because newer writes may have
// followed. This member therefore keeps its own commands only while a client is waiting for them. It cannot
// know that for entries forwarded by other members, so it keeps those only for about as long as a leader
// change takes.
type proposalRetryQueue struct {
	electionTicks int
	currentTick   int
	// ownEntrySeqs lists this member's entries by first sequence number. Their commands are requeued on the next tick,
	// since the leader is unlikely to be reachable sooner.
	ownEntrySeqs []uint64
	// isLeaderUnreachable is set if entries could not be sent to the current leader. Only one entry per tick
	// is then proposed, as a probe, until one is sent. sentProbeThisTick is set if that has happened since
	// the last tick.
	isLeaderUnreachable, sentProbeThisTick bool
	// forwardedEntries holds the entries of other members, oldest first.
	forwardedEntries []forwardedRetryEntry
	forwardedBytes   int
	// pausedUntilTick is the tick at which this member resumes proposing after a pause.
	pausedUntilTick int
}

type forwardedRetryEntry struct {
	*raftpb.Entry
	// expiryTick is the tick at which the entry is dropped. Its proposer then times out.
	expiryTick int
}

// Entries of other members are kept for retryExpiryElectionTimeouts election timeouts.
const retryExpiryElectionTimeouts = 2

func (b *proposalRetryQueue) tick(p *ProposalTracker) {
	b.currentTick++
	if b.sentProbeThisTick && len(b.ownEntrySeqs) == 0 {
		b.isLeaderUnreachable = false
	}
	b.sentProbeThisTick = false
	p.requeueEntries(b.ownEntrySeqs)
	b.ownEntrySeqs = nil
	for len(b.forwardedEntries) > 0 && b.forwardedEntries[0].expiryTick <= b.currentTick {
		b.dropOldestEntry()
	}
}

func (b *proposalRetryQueue) dropOldestEntry() {
	b.forwardedBytes -= len(b.forwardedEntries[0].GetData())
	b.forwardedEntries = dropLeadingElements(b.forwardedEntries, 1)
}

// addDroppedEntries queues forwarded entries that Raft dropped.
func (b *proposalRetryQueue) addDroppedEntries(p *ProposalTracker, entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := p.isOwnEntry(e); own {
			p.markUnsent(seq)
			b.ownEntrySeqs = append(b.ownEntrySeqs, seq)
		} else if len(b.forwardedEntries) == 0 || b.forwardedBytes+len(e.GetData()) <= p.pendingBytesLimit {
			b.forwardedEntries = append(b.forwardedEntries, forwardedRetryEntry{e, b.currentTick + retryExpiryElectionTimeouts*b.electionTicks})
			b.forwardedBytes += len(e.GetData())
		}
	}
}

// reproposeForwardedEntries passes the entries of other members to Raft again.
func (b *proposalRetryQueue) reproposeForwardedEntries(r *Replica) {
	for len(b.forwardedEntries) > 0 {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &r.memberID, Entries: []*raftpb.Entry{b.forwardedEntries[0].Entry}}
		if r.rawNode.Step(m) != nil {
			return
		}
		b.dropOldestEntry()
	}
}

func (b *proposalRetryQueue) isPaused() bool { return b.currentTick < b.pausedUntilTick }

// HandleUnsentProposal queues this member's forwarded proposals that could not be sent for a retry. It drops the
// proposals of other members, which only a member that was recently the leader has.
func (r *Replica) HandleUnsentProposal(entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := r.Proposals.isOwnEntry(e); own {
			r.Proposals.markUnsent(seq)
			r.proposalRetries.ownEntrySeqs, r.proposalRetries.isLeaderUnreachable = append(r.proposalRetries.ownEntrySeqs, seq), true
		}
	}
}

// HandleProcessPause handles a long pause of this member, for example because its process was suspended. Clients may have
// given up in the meantime, which the member learns only now. It therefore holds back its own commands for a
// few ticks, and drops the entries of other members.
func (r *Replica) HandleProcessPause() {
	b := &r.proposalRetries
	b.forwardedEntries, b.forwardedBytes = nil, 0
	b.pausedUntilTick = b.currentTick + max(2, b.electionTicks/2)
}
