package replica

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// campaignTicks is how many ticks a candidate gets before others may try. On a busy machine, a
// round of votes can take longer than a tick.
const campaignTicks = 5

// earlyElection replaces a leader whose process has ended, without waiting for the election
// timeout. All followers hear of that end at about the same time. They take turns to
// campaign, one tick after each other. The first one is usually elected within a round trip.
//
// On a busy machine several of them may campaign before one is elected. If they got equal
// shares of the votes, nobody would lead until an election timeout is over. So a member
// supports only one candidate at a time, and gives it campaignTicks before anybody else may
// try. The support decides about pre-votes alone. It changes no term and no vote, so a
// member that supports nobody who can win delays the election, but does no other harm.
//
// If this member wrongly believes that the leader has ended, its campaign does no harm
// either: the others still hear the leader, and refuse before a new term begins. This needs
// PreVote.
type earlyElection struct {
	preVote bool
	// maxTicks is when the member gives up, and raft's election timeout takes over.
	maxTicks int
	// left counts the ticks until maxTicks are over, 0 if there is no early election.
	left int
	// turns has the voters that are left, in the order of their turns, and wait counts the
	// ticks until this member campaigns.
	turns []uint64
	wait  int
	// supported is the candidate that this member supports for another patience ticks.
	supported candidate
	patience  int
	// early is a request for a pre-vote that came before this member knew of the leader's
	// end; nil: none. It is valid for another earlyLeft ticks.
	early     *raftpb.Message
	earlyLeft int
}

// candidate is a member with the end of its log.
type candidate struct{ id, logTerm, logIndex uint64 }

func candidateOf(m *raftpb.Message) candidate {
	return candidate{m.GetFrom(), m.GetLogTerm(), m.GetIndex()}
}

// ProcessEnded notes that a peer's process has ended.
func (r *Replica) ProcessEnded(id uint64) error {
	e := &r.earlyElection
	if !e.preVote || r.node.BasicStatus().Lead != id || id == r.id {
		return nil
	}
	// Without a leader, this member also votes for others that campaign.
	if err := r.node.ForgetLeader(); err != nil {
		return err
	}
	voters := slices.Sorted(slices.Values(r.storage.machine.Load().ConfState().Voters))
	e.turns = slices.DeleteFunc(voters, func(v uint64) bool { return v == id })
	if !slices.Contains(e.turns, r.id) {
		return nil
	}
	r.logger.Info("the leader's process has ended; electing a new one", "member", idString(r.id), "leader", idString(id))
	e.left, e.wait, e.patience = e.maxTicks, e.turn(r.id), 0
	if m := e.early; m != nil {
		return r.Step(m)
	}
	e.campaign(r)
	return nil
}

// turn returns a member's place in the order of turns.
func (e *earlyElection) turn(id uint64) int { return slices.Index(e.turns, id) }

func (e *earlyElection) tick(r *Replica) {
	if e.earlyLeft--; e.earlyLeft <= 0 {
		e.early = nil
	}
	if e.left == 0 {
		return
	}
	e.left--
	e.patience--
	e.wait--
	e.campaign(r)
}

// campaign begins an election if it is this member's turn.
func (e *earlyElection) campaign(r *Replica) {
	if e.left == 0 {
		return
	}
	if r.node.BasicStatus().Lead != raft.None {
		e.left = 0
		return
	}
	if e.wait > 0 || r.node.BasicStatus().RaftState == raft.StateCandidate {
		return // another attempt would give up the votes that are on their way
	}
	e.postpone(r) // the next attempt
	if err := r.Campaign(); err != nil {
		r.logger.Warn("could not begin an election", "member", idString(r.id), "error", err)
	}
}

// admits tells whether raft gets a message of a peer. It keeps requests for a pre-vote from
// raft while this member supports another candidate.
func (e *earlyElection) admits(r *Replica, m *raftpb.Message) bool {
	switch {
	case !e.preVote:
	case m.GetType() == raftpb.MsgVote:
		e.postpone(r)
	case m.GetType() != raftpb.MsgPreVote:
	case e.left == 0:
		if e.early == nil {
			e.early, e.earlyLeft = m, campaignTicks
		}
	case !e.prefers(r, candidateOf(m)):
		return false
	default:
		e.support(r, candidateOf(m))
	}
	return true
}

// prefers tells whether a candidate gets this member's support instead of the present one.
func (e *earlyElection) prefers(r *Replica, c candidate) bool {
	s := e.supported
	if e.patience <= 0 || c.id == s.id {
		return true
	}
	if n := cmp.Or(cmp.Compare(c.logTerm, s.logTerm), cmp.Compare(c.logIndex, s.logIndex)); n != 0 {
		return n > 0
	}
	return s.id == r.id && e.turn(c.id) < e.turn(r.id)
}

func (e *earlyElection) support(r *Replica, c candidate) {
	e.supported, e.patience = c, campaignTicks
	e.postpone(r)
}

// postpone gives others the time to be elected.
func (e *earlyElection) postpone(r *Replica) { e.wait = campaignTicks + e.turn(r.id) }

// sends notes a message that raft sends, at once or once an append is durable.
func (e *earlyElection) sends(r *Replica, m *raftpb.Message) {
	switch {
	case e.left == 0:
	case m.GetType() == raftpb.MsgPreVote:
		e.support(r, candidateOf(m))
	case m.GetType() == raftpb.MsgVote:
		e.postpone(r)
	case m.GetType() == raftpb.MsgPreVoteResp && m.GetReject() && m.GetTo() == e.supported.id:
		// The candidate lacks entries that this member has, so this one has better chances.
		e.wait = 0
	}
}

// forgetLeader forgets a leader that asks for votes itself: it has stepped down without telling
// anybody.
func (r *Replica) forgetLeader(m *raftpb.Message) error {
	if s := r.node.BasicStatus(); m.GetFrom() != s.Lead || m.GetTerm() <= s.GetTerm() {
		return nil
	}
	if err := r.node.ForgetLeader(); err != nil {
		return fmt.Errorf("forget the leader: %w", err)
	}
	return nil
}
