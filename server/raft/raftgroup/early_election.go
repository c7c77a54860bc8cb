package raftgroup

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// campaignTimeoutTicks is how many ticks a candidate in an early election gets to win before other members may
// campaign. On a busy machine, a round of voting can take longer than one tick.
const campaignTimeoutTicks = 5

// earlyElection replaces a leader whose process has exited, without waiting for the election timeout. All
// followers detect the exit at about the same time, so they campaign in order of their IDs, one tick apart.
// The first is usually elected within a round trip. Only those with the shortest election timeout campaign early.
//
// On a busy machine several may campaign before one is elected, and a split vote would leave the group
// without a leader for an election timeout. A member therefore supports only one candidate at a time, and
// gives it campaignTimeoutTicks before considering another. Support affects only pre-votes, never a term or a vote,
// so supporting a candidate that cannot win merely delays the election.
//
// If this member wrongly concludes that the leader has exited, its campaign is also harmless: the others
// still hear from the leader and reject the pre-vote before the term changes. Early elections therefore
// require PreVote.
type earlyElection struct {
	preVoteEnabled bool
	// timeoutTicks is how many ticks an early election may last. After that, the member relies on Raft's
	// normal election timeout.
	timeoutTicks int
	// remainingTicks counts down from timeoutTicks. It is 0 if no early election is in progress.
	remainingTicks int
	// campaignOrderIDs lists the voters that campaign early, in the order in which they do.
	campaignOrderIDs []uint64
	// ticksUntilCampaign counts down until it is this member's turn to campaign.
	ticksUntilCampaign int
	// supportedCandidate is the candidate whose pre-vote requests this member currently accepts. The choice
	// expires after candidateSupportTicksLeft ticks.
	supportedCandidate        electionCandidate
	candidateSupportTicksLeft int
	// pendingPreVote is a pre-vote request that arrived before this member detected the leader's exit, or
	// nil. It expires after pendingPreVoteTicksLeft ticks.
	pendingPreVote          *raftpb.Message
	pendingPreVoteTicksLeft int
}

// electionCandidate is a campaigning member and the position of its last log entry.
type electionCandidate struct{ id, logTerm, logIndex uint64 }

func candidateFromMessage(m *raftpb.Message) electionCandidate {
	return electionCandidate{m.GetFrom(), m.GetLogTerm(), m.GetIndex()}
}

// HandlePeerExit starts an early election if the peer whose process has exited was the leader.
func (r *Group) HandlePeerExit(id uint64) error {
	e := &r.earlyElection
	if !e.preVoteEnabled || r.rawNode.BasicStatus().Lead != id || id == r.memberID {
		return nil
	}
	// Raft rejects pre-vote requests while it believes that a leader is alive. Forget the leader, so that
	// this member can grant the pre-votes of other candidates.
	if err := r.rawNode.ForgetLeader(); err != nil {
		return err
	}
	e.campaignOrderIDs = r.earlyCandidates(id)
	if slices.Contains(e.campaignOrderIDs, r.memberID) {
		r.logger.Info("the leader's process has exited; starting an election", "member", formatMemberID(r.memberID),
			"leader", formatMemberID(id))
		e.remainingTicks = e.timeoutTicks
		e.ticksUntilCampaign = e.campaignRank(r.memberID)
		e.candidateSupportTicksLeft = 0
	}
	if m := e.pendingPreVote; m != nil {
		return r.Step(m)
	}
	e.campaign(r)
	return nil
}

// earlyCandidates returns those of the remaining voters that have the shortest election timeout, sorted by ID.
func (r *Group) earlyCandidates(exitedID uint64) (ids []uint64) {
	shortest := time.Duration(math.MaxInt64)
	for _, id := range slices.Sorted(slices.Values(r.storage.stateMachine.Load().ConfState().Voters)) {
		switch timeout := r.electionTimeoutOf(id); {
		case id == exitedID:
		case timeout < shortest:
			shortest = timeout
			ids = []uint64{id}
		case timeout == shortest:
			ids = append(ids, id)
		}
	}
	return ids
}

// campaignRank returns a member's position in the order in which the voters campaign, starting at 0.
func (e *earlyElection) campaignRank(id uint64) int { return slices.Index(e.campaignOrderIDs, id) }

func (e *earlyElection) tick(r *Group) {
	if e.pendingPreVoteTicksLeft--; e.pendingPreVoteTicksLeft <= 0 {
		e.pendingPreVote = nil
	}
	if e.remainingTicks == 0 {
		return
	}
	e.remainingTicks--
	e.candidateSupportTicksLeft--
	e.ticksUntilCampaign--
	e.campaign(r)
}

// campaign makes this member a candidate if an early election is in progress and its turn to campaign has
// come.
func (e *earlyElection) campaign(r *Group) {
	if e.remainingTicks == 0 {
		return
	}
	if r.rawNode.BasicStatus().Lead != raft.None {
		e.remainingTicks = 0
		return
	}
	if e.ticksUntilCampaign > 0 || r.rawNode.BasicStatus().RaftState == raft.StateCandidate {
		return // do not campaign again, because that would discard the votes that are still in flight
	}
	e.postponeCampaign(r) // schedule the next campaign, in case this one fails
	if err := r.Campaign(); err != nil {
		r.logger.Warn("failed to start an election", "member", formatMemberID(r.memberID), "error", err)
	}
}

// shouldPassMessageToRaft reports whether a peer's message should be passed to Raft. During an early election, it
// filters out pre-vote requests from other candidates than the one that this member currently supports, to
// avoid a split vote.
func (e *earlyElection) shouldPassMessageToRaft(r *Group, m *raftpb.Message) bool {
	switch {
	case !e.preVoteEnabled:
	case m.GetType() == raftpb.MsgVote:
		e.postponeCampaign(r)
	case m.GetType() != raftpb.MsgPreVote:
	case e.remainingTicks == 0:
		if e.pendingPreVote == nil {
			e.pendingPreVote = m
			e.pendingPreVoteTicksLeft = campaignTimeoutTicks
		}
	case !e.prefersCandidate(r, candidateFromMessage(m)):
		return false
	default:
		e.supportCandidate(r, candidateFromMessage(m))
	}
	return true
}

// prefersCandidate reports whether this member should accept the pre-vote request of candidate c during an
// early election, in place of the candidate that it has supported so far.
func (e *earlyElection) prefersCandidate(r *Group, c electionCandidate) bool {
	s := e.supportedCandidate
	if e.candidateSupportTicksLeft <= 0 || c.id == s.id {
		return true
	}
	if n := cmp.Or(cmp.Compare(c.logTerm, s.logTerm), cmp.Compare(c.logIndex, s.logIndex)); n != 0 {
		return n > 0
	}
	return s.id == r.memberID && e.campaignRank(c.id) < e.campaignRank(r.memberID)
}

func (e *earlyElection) supportCandidate(r *Group, c electionCandidate) {
	e.supportedCandidate = c
	e.candidateSupportTicksLeft = campaignTimeoutTicks
	e.postponeCampaign(r)
}

// postponeCampaign delays this member's next campaign, to give another candidate time to win.
func (e *earlyElection) postponeCampaign(r *Group) {
	e.ticksUntilCampaign = campaignTimeoutTicks + e.campaignRank(r.memberID)
}

// observeOutgoingMessage updates the early election's state from a vote or pre-vote message that this member
// is about to send. It is also called for messages that are sent only after a WAL append is durable.
func (e *earlyElection) observeOutgoingMessage(r *Group, m *raftpb.Message) {
	switch {
	case e.remainingTicks == 0:
	case m.GetType() == raftpb.MsgPreVote:
		e.supportCandidate(r, candidateFromMessage(m))
	case m.GetType() == raftpb.MsgVote:
		e.postponeCampaign(r)
	case m.GetType() == raftpb.MsgPreVoteResp && m.GetReject() && m.GetTo() == e.supportedCandidate.id:
		// Campaign without further delay: the other candidate lacks entries that this member has, so this
		// member is more likely to win.
		e.ticksUntilCampaign = 0
	}
}

// forgetLeader makes Raft forget the current leader if pre-vote request m comes from that leader, since a
// leader campaigns only after it has stepped down.
func (r *Group) forgetLeader(m *raftpb.Message) error {
	if s := r.rawNode.BasicStatus(); m.GetFrom() != s.Lead || m.GetTerm() <= s.GetTerm() {
		return nil
	}
	if err := r.rawNode.ForgetLeader(); err != nil {
		return fmt.Errorf("forget the leader: %w", err)
	}
	return nil
}
