package replica

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// campaignTicks is how many ticks a candidate has before others may campaign. On a busy machine, a round of
// voting can take longer than one tick.
const campaignTicks = 5

// earlyElection replaces a leader whose process has exited, without waiting for the election timeout. All
// followers detect the exit at about the same time, so they campaign in order of their IDs, one tick apart.
// The first is usually elected within a round trip.
//
// On a busy machine several may campaign before one is elected, and a split vote would leave the group
// without a leader for an election timeout. A member therefore supports only one candidate at a time, and
// gives it campaignTicks before considering another. Support affects only pre-votes, never a term or a vote,
// so supporting a candidate that cannot win merely delays the election.
//
// If this member wrongly concludes that the leader has exited, its campaign is also harmless: the others
// still hear from the leader and reject the pre-vote before the term changes. Early elections therefore
// require PreVote.
type earlyElection struct {
	preVote bool
	// maxTicks is the number of ticks after which the member falls back to Raft's election timeout.
	maxTicks int
	// remainingTicks counts down from maxTicks. It is 0 if no early election is in progress.
	remainingTicks int
	// campaignOrderIDs lists the remaining voters in the order in which they campaign. ticksUntilCampaign
	// counts down until this member campaigns.
	order     []uint64
	waitTicks int
	// supported is the candidate that this member supports for another supportTicks ticks.
	supported    candidate
	supportTicks int
	// pendingPreVote is a pre-vote request that arrived before this member detected the leader's exit, or
	// nil. It expires after pendingPreVoteTicks ticks.
	pendingPreVote      *raftpb.Message
	pendingPreVoteTicks int
}

// candidate is a campaigning member and the position of its last log entry.
type candidate struct{ id, logTerm, logIndex uint64 }

func candidateOf(m *raftpb.Message) candidate {
	return candidate{m.GetFrom(), m.GetLogTerm(), m.GetIndex()}
}

// ProcessExited starts an early election if the peer whose process has exited was the leader.
func (r *Replica) ProcessExited(id uint64) error {
	e := &r.earlyElection
	if !e.preVote || r.node.BasicStatus().Lead != id || id == r.id {
		return nil
	}
	// After forgetting the leader, this member also grants the pre-votes of other candidates.
	if err := r.node.ForgetLeader(); err != nil {
		return err
	}
	voters := slices.Sorted(slices.Values(r.storage.machine.Load().ConfState().Voters))
	e.order = slices.DeleteFunc(voters, func(v uint64) bool { return v == id })
	if !slices.Contains(e.order, r.id) {
		return nil
	}
	r.logger.Info("the leader's process has exited; starting an election", "member", idString(r.id), "leader", idString(id))
	e.remainingTicks, e.waitTicks, e.supportTicks = e.maxTicks, e.rank(r.id), 0
	if m := e.pendingPreVote; m != nil {
		return r.Step(m)
	}
	e.campaign(r)
	return nil
}

// rank returns a member's position in the campaign order.
func (e *earlyElection) rank(id uint64) int { return slices.Index(e.order, id) }

func (e *earlyElection) tick(r *Replica) {
	if e.pendingPreVoteTicks--; e.pendingPreVoteTicks <= 0 {
		e.pendingPreVote = nil
	}
	if e.remainingTicks == 0 {
		return
	}
	e.remainingTicks--
	e.supportTicks--
	e.waitTicks--
	e.campaign(r)
}

// campaign starts an election if it is this member's turn.
func (e *earlyElection) campaign(r *Replica) {
	if e.remainingTicks == 0 {
		return
	}
	if r.node.BasicStatus().Lead != raft.None {
		e.remainingTicks = 0
		return
	}
	if e.waitTicks > 0 || r.node.BasicStatus().RaftState == raft.StateCandidate {
		return // campaigning again would discard the votes in flight
	}
	e.postpone(r) // schedule the next attempt
	if err := r.Campaign(); err != nil {
		r.logger.Warn("failed to start an election", "member", idString(r.id), "error", err)
	}
}

// admits reports whether a peer's message should be passed to Raft. It filters out pre-vote requests while
// this member supports another candidate.
func (e *earlyElection) admits(r *Replica, m *raftpb.Message) bool {
	switch {
	case !e.preVote:
	case m.GetType() == raftpb.MsgVote:
		e.postpone(r)
	case m.GetType() != raftpb.MsgPreVote:
	case e.remainingTicks == 0:
		if e.pendingPreVote == nil {
			e.pendingPreVote, e.pendingPreVoteTicks = m, campaignTicks
		}
	case !e.prefers(r, candidateOf(m)):
		return false
	default:
		e.support(r, candidateOf(m))
	}
	return true
}

// prefers reports whether c should get this member's support instead of the currently supported candidate.
func (e *earlyElection) prefers(r *Replica, c candidate) bool {
	s := e.supported
	if e.supportTicks <= 0 || c.id == s.id {
		return true
	}
	if n := cmp.Or(cmp.Compare(c.logTerm, s.logTerm), cmp.Compare(c.logIndex, s.logIndex)); n != 0 {
		return n > 0
	}
	return s.id == r.id && e.rank(c.id) < e.rank(r.id)
}

func (e *earlyElection) support(r *Replica, c candidate) {
	e.supported, e.supportTicks = c, campaignTicks
	e.postpone(r)
}

// postpone delays this member's next campaign, to give another candidate time to win.
func (e *earlyElection) postpone(r *Replica) { e.waitTicks = campaignTicks + e.rank(r.id) }

// observeOutgoing inspects a message that Raft sends, either immediately or after an append is durable.
func (e *earlyElection) observeOutgoing(r *Replica, m *raftpb.Message) {
	switch {
	case e.remainingTicks == 0:
	case m.GetType() == raftpb.MsgPreVote:
		e.support(r, candidateOf(m))
	case m.GetType() == raftpb.MsgVote:
		e.postpone(r)
	case m.GetType() == raftpb.MsgPreVoteResp && m.GetReject() && m.GetTo() == e.supported.id:
		// The candidate lacks entries that this member has, so this member is more likely to win.
		e.waitTicks = 0
	}
}

// forgetLeader forgets a leader that requests pre-votes itself, which shows that it has stepped down.
func (r *Replica) forgetLeader(m *raftpb.Message) error {
	if s := r.node.BasicStatus(); m.GetFrom() != s.Lead || m.GetTerm() <= s.GetTerm() {
		return nil
	}
	if err := r.node.ForgetLeader(); err != nil {
		return fmt.Errorf("forget the leader: %w", err)
	}
	return nil
}
