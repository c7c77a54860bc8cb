package driver

import (
	"context"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/admission"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// admission keeps a newcomer from taking part in its group until Admit. Until then the host
// works as if no other member could be reached: it answers that there is no leader. It sends
// nothing to the other members either. So they can tell a newcomer from a member that has
// taken part.
type admissionGate struct {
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
		h.admission = admissionGate{lastTerm: term}
		return h.startElection()
	})
}

// ignores tells whether a message of a peer must have no effect.
func (a *admissionGate) ignores(m *raftpb.Message) bool {
	return a.waiting || m.GetType() == raftpb.MsgVote && m.GetTerm() <= a.lastTerm
}

const (
	// answerBarrier is how long AnswerNewcomer waits for the newest membership.
	answerBarrier = 200 * time.Millisecond
	// leaderBarrier is the same on the leader, whose answer a newcomer needs: the other members
	// may be far away. It is shorter than the newcomer waits for an answer (see
	// peer.FetchCluster).
	leaderBarrier = 2 * time.Second
)

// AnswerNewcomer tells a newcomer whether this member leads or is empty, and its term. If
// there may be a leader, this member gets the newest membership first, so that the caller
// can fill in the rest.
func (h *Host) AnswerNewcomer(ctx context.Context) admission.Response {
	before := h.Status()
	a := admission.Response{Term: before.Term, Empty: h.log.LastIndex() == state.First.Index}
	if a.Empty && before.Leader == 0 {
		return a // a new cluster, in which the others wait for this answer
	}
	limit := answerBarrier
	if before.IsLeader() {
		limit = leaderBarrier
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := h.ReadBarrier(ctx); err != nil {
		// Even without a leader, this member knows who has started before. A joining member that
		// it does not know asks again.
		h.c.Logger.Debug("members told without a leader", "error", err)
		return a
	}
	after := h.Status()
	a.Leads = before.IsLeader() && after.IsLeader() && after.Term == before.Term
	return a
}
