package replica

import (
	"math/bits"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// applyHang makes a leader hand over if its applying hangs while its log works, for example
// because a flush of the engine takes long. Raft alone would keep such a leader. But it cannot
// renew leases, and once the entries that it has not applied reach a limit, raft refuses all
// writes.
//
// Some entries take long on every member, such as the deletion of very many keys. Then no other
// leader would do better, and each change of the leader holds up writes. So slowness alone is no
// reason. Once another voter has applied everything that hangs here, this member has an election
// timeout left to catch up. This also keeps the leadership from going in circles: it comes back
// only if the new leader hangs in turn, and this member has overtaken it.
//
// Followers say in each answer to a heartbeat what they have applied, in the field Index, which
// raft does not use there. Members of older versions leave it out, and so do not count as able.
type applyHang struct {
	electionTicks int
	// others has the applied index of each member that has answered this leader, 0 if the member
	// does not tell it.
	others map[uint64]uint64
	// applied is this member's applied index at the last tick. until is the newest index that
	// it could apply when it got stuck; 0: it is not stuck.
	applied, until uint64
	// ticks counts the ticks since another voter was first known to have applied everything up to
	// until.
	ticks int
}

// tellApplied adds to an answer to a heartbeat what this member has applied.
func (r *Replica) tellApplied(m *raftpb.Message) {
	applied, _ := r.storage.machine.Load().Applied()
	m.Index = proto.Uint64(applied)
}

// MayHaveApplied tells whether another member has answered this leader, and has applied an index or
// does not say what it has applied.
func (r *Replica) MayHaveApplied(id, index uint64) bool {
	applied, answered := r.applyHang.others[id]
	return answered && (applied == 0 || applied >= index)
}

func (h *applyHang) tick(r *Replica) {
	if !r.isLeader {
		clear(h.others)
	}
	applied, _ := r.storage.machine.Load().Applied()
	// An entry can be applied once it is in this member's log. If the log hangs, r.hang decides.
	possible := min(r.node.BasicStatus().GetCommit(), r.storage.log.LastIndex())
	if !r.isLeader || applied != h.applied || applied >= possible || r.hang.is() {
		h.applied, h.until, h.ticks = applied, 0, 0
		return
	}
	if h.until == 0 {
		h.until = possible
	}
	able := r.otherVoters(h.until, func(id, _ uint64) uint64 { return h.others[id] })
	if len(able) == 0 {
		return
	}
	h.ticks++
	// Raft takes no writes during an attempt, and gives it up after an election timeout. So the
	// attempts come after 1, 2, 4, 8, ... election timeouts.
	timeouts := h.ticks / h.electionTicks
	if h.ticks%h.electionTicks != 0 || bits.OnesCount(uint(timeouts)) != 1 {
		return
	}
	to := able[bits.TrailingZeros(uint(timeouts))%len(able)]
	r.logger.Warn("applying hangs; another member gets the leadership", "member", idString(r.id), "to", idString(to))
	r.TransferLeader(to)
}
