package admission

// A Decider decides when a member with an empty disk may take part: when it may vote,
// campaign and acknowledge entries. Such a member either has never run, or has lost its data.
// In the second case it has forgotten its votes and the entries that it had acknowledged.
// Together with a member that lags behind, it could form a quorum without these entries.
//
// Only answers of other members count. A member that does not answer says nothing. Each
// answer has to be given while the newcomer waits; it then stays true, because the
// newcomer does nothing meanwhile.
//
// A Decider has no clock, no network and no goroutine. node asks the others and feeds it.
type Decider struct {
	// voters is how many voters the group has, this member included, and first how many it had at
	// first.
	voters, first int
	answers       map[uint64]Response
}

// Response is the answer of another member about a newcomer, and about itself.
type Response struct {
	// Started: the newcomer has taken part before.
	Started bool
	// Removed: the newcomer is not a member any more.
	Removed bool
	// Empty: the log of the answering member has only the first state, too.
	Empty bool
	// Leads: the answering member is the leader, and has proved it with a round that
	// began after the question.
	Leads bool
	// Older: the answering member has an older version, which tells neither Empty nor Leads.
	Older bool
	// Voters is how many voters the group has; 0: not told.
	Voters int
	// Term is the newest term that the answering member knows.
	Term uint64
}

// Decision is the decision of a Decider.
type Decision int

const (
	// Undecided: too few members have answered.
	Undecided Decision = iota
	// Admitted: the newcomer may take part.
	Admitted
	// DataLost: the newcomer has taken part before, and must never do so again.
	DataLost
	// Removed: the newcomer is not a member any more.
	Removed
)

// NewDecider returns the Decider for a member of a group with that many voters.
func NewDecider(voters int) *Decider {
	return &Decider{voters: voters, first: voters, answers: map[uint64]Response{}}
}

// Record notes the answer of another member.
func (n *Decider) Record(from uint64, a Response) {
	old := n.answers[from]
	a.Started = a.Started || old.Started
	a.Removed = a.Removed || old.Removed
	a.Empty = a.Empty || old.Empty
	a.Leads = a.Leads || old.Leads
	n.answers[from] = a
	n.voters = max(n.voters, a.Voters)
}

// Decide decides by all answers so far.
func (n *Decider) Decide() Decision {
	empty, leads, older, started := 0, false, false, false
	even := n.voters%2 == 0 && n.voters == n.first
	for _, a := range n.answers {
		if a.Removed {
			return Removed
		}
		started = started || a.Started
		leads = leads || a.Leads
		older = older || a.Older
		even = even && (a.Voters == 0 || a.Voters == n.voters)
		if a.Empty {
			empty++
		}
	}
	switch {
	case started:
		return DataLost
	case older:
		// The rule of versions that do not tell more.
		return Admitted
	case empty == len(n.answers) && empty+1 > n.voters/2:
		// A new cluster begins. This cannot be told from a cluster whose only other
		// member with data is away, if the ones that answer never heard of it. But if
		// one that answers has entries, the newcomer may have acknowledged them. It then
		// awaits a leader.
		return Admitted
	case leads:
		// The leader's entries are on a majority without the newcomer. In its term, it
		// would have heard of any entry that the newcomer acknowledged.
		return Admitted
	case even && len(n.answers) >= n.voters/2:
		// With an even number of voters, two majorities share two voters, so one voter may forget.
		// And without the newcomer's vote there may be no leader. If the answers name several
		// numbers of voters, any of them may be the present one. A member that lags behind may
		// still use an old number.
		return Admitted
	}
	return Undecided
}

// Term is the newest term that the others know. The newcomer must not vote in this term,
// because it may have done so before it lost its data.
func (n *Decider) Term() (term uint64) {
	for _, a := range n.answers {
		term = max(term, a.Term)
	}
	return term
}
