package driver

import (
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
)

// admission keeps a newcomer from taking part in its group until Admit. Until then the host
// works as if no other member could be reached: it answers that there is no leader. It sends
// nothing to the other members either. So they can tell a newcomer from a member that has
// taken part.
type admission struct {
	// waiting and lastTerm belong to the raft goroutine. Votes in terms up to lastTerm are
	// refused.
	waiting  bool
	lastTerm uint64
}

// Admit lets a newcomer take part from now on. It does not vote in terms up to the
// given one, which the caller keeps for later starts. See Newcomer.
func (h *Host) Admit(term uint64) {
	h.contacts.mu.Lock()
	h.contacts.silent = false
	h.contacts.mu.Unlock()
	h.setPeers()
	h.inbox.do(func(*replica.Replica) error {
		if !h.admission.waiting {
			return nil
		}
		h.admission = admission{lastTerm: term}
		return h.startElection()
	})
}

// ignores tells whether a message of a peer must have no effect.
func (a *admission) ignores(m *raftpb.Message) bool {
	return a.waiting || m.GetType() == raftpb.MsgVote && m.GetTerm() <= a.lastTerm
}
