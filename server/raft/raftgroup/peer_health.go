package raftgroup

import "go.etcd.io/raft/v3/raftpb"

// peerHealth is what heartbeats say about the other members, beyond Raft's own use of them.
type peerHealth struct {
	// contactID is the result of the next TakeContact.
	contactID uint64
	// isUnheard is set if the leader's last heartbeat said, in its Reject field, that this member is silent.
	isUnheard bool
	// avoidsLeadership is sent in the Reject field of heartbeat responses, which Raft does not use there.
	avoidsLeadership       bool
	avoidsLeadershipByPeer map[uint64]bool

	tickCount, maxSilentTicks uint64
	// silentAtTickByPeer holds the tickCount from which a peer counts as silent, unless it responds again.
	silentAtTickByPeer map[uint64]uint64
}

func newPeerHealth(electionTicks int) peerHealth {
	return peerHealth{
		avoidsLeadershipByPeer: map[uint64]bool{},
		maxSilentTicks:         uint64(electionTicks / 2),
		silentAtTickByPeer:     map[uint64]uint64{},
	}
}

func (h *peerHealth) observeResponse(id uint64) {
	h.silentAtTickByPeer[id] = h.tickCount + h.maxSilentTicks + 1
}

func (h *peerHealth) isSilent(id uint64) bool { return h.tickCount >= h.silentAtTickByPeer[id] }

func (h *peerHealth) observe(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeatResp:
		h.avoidsLeadershipByPeer[m.GetFrom()] = m.GetReject()
		h.observeResponse(m.GetFrom())
		h.isUnheard = false
		h.contactID = m.GetFrom()
	case raftpb.MsgAppResp:
		h.observeResponse(m.GetFrom())
	case raftpb.MsgHeartbeat:
		h.isUnheard = m.GetReject()
		h.contactID = m.GetFrom()
	case raftpb.MsgApp:
		h.contactID = m.GetFrom()
	default:
	}
}

// TakeContact returns the leader that this member has heard from since the last call, or on the leader a follower that
// has responded. It returns 0 if there is none, or if the leader does not hear this member.
func (r *Group) TakeContact() uint64 {
	id := r.peerHealth.contactID
	r.peerHealth.contactID = 0
	if r.peerHealth.isUnheard {
		return 0
	}
	return id
}

// AvoidLeadership sets what MemberAvoidsLeadership reports on the leader. It does not affect elections.
func (r *Group) AvoidLeadership(avoid bool) { r.peerHealth.avoidsLeadership = avoid }

// MemberAvoidsLeadership reports whether a follower has asked not to be given the leadership.
func (r *Group) MemberAvoidsLeadership(id uint64) bool {
	return r.peerHealth.avoidsLeadershipByPeer[id]
}
