package raftgroup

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
	// localProposalSeqs identifies the dropped entries that this member proposed, each by the sequence number of
	// its first command. They are requeued on the next tick, since the leader is unlikely to be reachable
	// sooner.
	localProposalSeqs []uint64
	// isLeaderUnreachable is true if entries could not be sent to the current leader. This member then
	// proposes only one entry per tick, as a probe, until a send succeeds. sentProbeThisTick is true if the
	// current tick's probe has already been proposed.
	isLeaderUnreachable, sentProbeThisTick bool
	// forwardedEntries holds the dropped entries that other members had forwarded to this member, oldest
	// first.
	forwardedEntries []droppedForwardedEntry
	forwardedBytes   int
	// pausedUntilTick is the tick before which this member proposes none of its own commands; see
	// HandleProcessPause.
	pausedUntilTick int
}

type droppedForwardedEntry struct {
	*raftpb.Entry
	// expiryTick is the tick at which the entry is discarded. The request then times out on the member that
	// proposed it.
	expiryTick int
}

// forwardedEntryTTLElectionTimeouts is how long a proposal forwarded by another member is kept for a retry
// after Raft has dropped it, in election timeouts.
const forwardedEntryTTLElectionTimeouts = 2

func (b *proposalRetryQueue) tick(p *ProposalTracker) {
	b.currentTick++
	if b.sentProbeThisTick && len(b.localProposalSeqs) == 0 {
		b.isLeaderUnreachable = false
	}
	b.sentProbeThisTick = false
	p.requeueEntries(b.localProposalSeqs)
	b.localProposalSeqs = nil
	for len(b.forwardedEntries) > 0 && b.forwardedEntries[0].expiryTick <= b.currentTick {
		b.dropOldestEntry()
	}
}

func (b *proposalRetryQueue) dropOldestEntry() {
	b.forwardedBytes -= len(b.forwardedEntries[0].GetData())
	b.forwardedEntries = dropLeadingElements(b.forwardedEntries, 1)
}

// addDroppedEntries queues the entries of a MsgProp that Raft dropped, so that they are proposed again.
func (b *proposalRetryQueue) addDroppedEntries(p *ProposalTracker, entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := p.isOwnEntry(e); own {
			p.markUnsent(seq)
			b.localProposalSeqs = append(b.localProposalSeqs, seq)
		} else if len(b.forwardedEntries) == 0 || b.forwardedBytes+len(e.GetData()) <= p.pendingBytesLimit {
			b.forwardedEntries = append(b.forwardedEntries,
				droppedForwardedEntry{e, b.currentTick + forwardedEntryTTLElectionTimeouts*b.electionTicks})
			b.forwardedBytes += len(e.GetData())
		}
	}
}

// reproposeForwardedEntries retries the dropped entries that other members had forwarded, oldest first, until
// Raft drops one again.
func (b *proposalRetryQueue) reproposeForwardedEntries(r *Group) {
	for len(b.forwardedEntries) > 0 {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &r.memberID, Entries: []*raftpb.Entry{b.forwardedEntries[0].Entry}}
		if r.rawNode.Step(m) != nil {
			return
		}
		b.dropOldestEntry()
	}
}

func (b *proposalRetryQueue) isPaused() bool { return b.currentTick < b.pausedUntilTick }

// HandleUnsentProposal is called with entries that could not be forwarded to the leader, and queues those
// that this member proposed for a retry. It drops the entries of other members, which this member relays only
// if it was recently the leader.
func (r *Group) HandleUnsentProposal(entries []*raftpb.Entry) {
	for _, e := range entries {
		if seq, own := r.Proposals.isOwnEntry(e); own {
			r.Proposals.markUnsent(seq)
			r.proposalRetries.localProposalSeqs = append(r.proposalRetries.localProposalSeqs, seq)
			r.proposalRetries.isLeaderUnreachable = true
		}
	}
}

// HandleProcessPause is called after this member did not run for a long time, for example because its process
// was suspended. Clients may have given up in the meantime, and their writes must not take effect late. The
// member therefore delays its own proposals for a few ticks, so that cancellations can arrive, and drops the
// entries that other members had forwarded.
func (r *Group) HandleProcessPause() {
	b := &r.proposalRetries
	b.forwardedEntries = nil
	b.forwardedBytes = 0
	b.pausedUntilTick = b.currentTick + max(2, b.electionTicks/2)
}
