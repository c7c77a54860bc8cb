package raftgroup

import (
	"math/bits"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// applyStallDetector makes a leader transfer leadership if it has stopped applying entries although its WAL
// works, for example during a long engine flush. Raft alone would keep such a leader, although it cannot
// renew leases, and Raft rejects all writes once the unapplied entries reach a limit.
//
// Some entries are slow on every member, such as the deletion of a huge range. No other leader would do
// better then, and every leader change delays writes, so slowness alone does not trigger a transfer. The
// leader gives up leadership only if another voter has applied all the entries that it is stuck on, and it
// then fails to catch up within one election timeout. This also keeps leadership from flapping: it returns
// only if the new leader stalls in turn and this member has overtaken it.
//
// Followers report their applied index in the Index field of every heartbeat response, which Raft does not
// use there. Members that run older versions omit it, and so are never chosen as the new leader.
type applyStallDetector struct {
	electionTicks int
	// appliedIndexByPeer holds the applied index of each member that has responded to this leader, or 0 if the
	// member does not report it.
	appliedIndexByPeer map[uint64]uint64
	// lastAppliedIndex is this member's applied index at the previous tick. stalledTargetIndex is the highest
	// index that was ready to be applied when apply stalled, or 0 if apply is not stalled.
	lastAppliedIndex, stalledTargetIndex uint64
	// ticksBehindPeer counts the ticks since this leader learned that another voter has applied the entries
	// that the leader is stuck on (up to stalledTargetIndex).
	ticksBehindPeer int
}

// addAppliedIndexToHeartbeatResp adds this member's applied index to a heartbeat response.
func (r *Group) addAppliedIndexToHeartbeatResp(m *raftpb.Message) {
	applied, _ := r.storage.stateMachine.Load().AppliedIndexAndTerm()
	m.Index = proto.Uint64(applied)
}

// MemberMayHaveApplied reports whether member id may have applied index, judging by its heartbeat responses
// to this leader. It returns false if the member has not responded, and true if the member responds but does
// not report its applied index.
func (r *Group) MemberMayHaveApplied(id, index uint64) bool {
	applied, answered := r.applyStallDetector.appliedIndexByPeer[id]
	if !answered {
		return false
	}
	return applied == 0 || applied >= index
}

func (d *applyStallDetector) tick(r *Group) {
	if !r.isLeader {
		clear(d.appliedIndexByPeer)
	}
	applied, _ := r.storage.stateMachine.Load().AppliedIndexAndTerm()
	// An entry may have to wait until it is in this member's WAL. A stalled WAL is handled by
	// diskStallDetector.
	applicable := min(r.rawNode.BasicStatus().GetCommit(), r.storage.log.LastIndex())
	if !r.isLeader || applied != d.lastAppliedIndex || applied >= applicable || r.diskStallDetector.isStalled() {
		d.lastAppliedIndex = applied
		d.stalledTargetIndex = 0
		d.ticksBehindPeer = 0
		return
	}
	if d.stalledTargetIndex == 0 {
		d.stalledTargetIndex = applicable
	}
	candidates := r.votersWithMinIndex(d.stalledTargetIndex, func(id, _ uint64) uint64 { return d.appliedIndexByPeer[id] })
	if len(candidates) == 0 {
		return
	}
	d.ticksBehindPeer++
	// Raft accepts no writes during a leadership transfer, and aborts the transfer after an election timeout.
	// The attempts therefore back off exponentially: they happen after 1, 2, 4, 8, ... election timeouts.
	timeouts := d.ticksBehindPeer / d.electionTicks
	if d.ticksBehindPeer%d.electionTicks != 0 || bits.OnesCount(uint(timeouts)) != 1 {
		return
	}
	to := candidates[bits.TrailingZeros(uint(timeouts))%len(candidates)]
	r.logger.Warn("apply is stalled; transferring leadership to another member", "member", formatMemberID(r.memberID),
		"to", formatMemberID(to))
	r.TransferLeader(to)
}
