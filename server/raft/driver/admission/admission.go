package admission

// A Decider decides from the responses of the other members whether a member with an empty data directory may
// participate in Raft. It has no clock, network or goroutine: the caller queries the other members and
// records their responses.
type Decider struct {
	// voters is the largest reported number of voters, including this member. initialVoters is the number in
	// the initial cluster configuration.
	voters, initialVoters int
	responses             map[uint64]Response
}

// Response is what another member reports about the member that awaits admission, and about itself.
type Response struct {
	// Started is set if the member that awaits admission has participated before.
	Started bool
	// Removed means that the member that awaits admission is no longer part of the cluster.
	Removed bool
	// Empty is set if the responder's Raft log also holds nothing but the initial state.
	Empty bool
	// IsLeader is set if the responder is the leader, and has confirmed it with a ReadIndex round that
	// started after the request.
	IsLeader bool
	// Legacy is set if the responder runs an older version that reports neither HasEmptyLog nor IsLeader.
	Legacy bool
	// Voters is the number of voters in the group, or 0 if the responder did not report it.
	Voters int
	// Term is the highest term that the responder knows.
	Term uint64
}

// Decision is the outcome of Decider.Decide.
type Decision int

const (
	// Undecided means that more responses are needed.
	Undecided Decision = iota
	// Admitted means that the member may participate.
	Admitted
	// DataLost means that the member has participated before and lost its data. It must never participate
	// again.
	DataLost
	// Removed means that the member that awaits admission is no longer part of the cluster.
	Removed
)

// NewDecider returns a Decider for a member of a group with the given number of voters.
func NewDecider(voters int) *Decider {
	return &Decider{voters: voters, initialVoters: voters, responses: map[uint64]Response{}}
}

// Record merges a member's response with its earlier ones.
func (d *Decider) Record(from uint64, resp Response) {
	old := d.responses[from]
	resp.Started = resp.Started || old.Started
	resp.Removed = resp.Removed || old.Removed
	resp.Empty = resp.Empty || old.Empty
	resp.IsLeader = resp.IsLeader || old.IsLeader
	d.responses[from] = resp
	d.voters = max(d.voters, resp.Voters)
}

// Decide returns the decision that the responses so far support.
func (d *Decider) Decide() Decision {
	empty, hasLeader, legacy, started := 0, false, false, false
	even := d.voters%2 == 0 && d.voters == d.initialVoters
	for _, resp := range d.responses {
		if resp.Removed {
			return Removed
		}
		started = started || resp.Started
		hasLeader = hasLeader || resp.IsLeader
		legacy = legacy || resp.Legacy
		even = even && (resp.Voters == 0 || resp.Voters == d.voters)
		if resp.Empty {
			empty++
		}
	}
	switch {
	case started:
		return DataLost
	case legacy:
		// Older versions report neither an empty log nor leadership, so apply the admission rule of those
		// versions.
		return Admitted
	case empty == len(d.responses) && empty+1 > d.voters/2:
		// A new cluster is bootstrapping. This is indistinguishable from a cluster whose only other member
		// with data is down and never reached the responders. However, if any responder has entries, this
		// member may have acknowledged them, and it waits for a leader instead.
		return Admitted
	case hasLeader:
		// The leader's entries are on a majority that excludes this member, and the leader would know of any
		// entry that this member acknowledged in its term.
		return Admitted
	case even && len(d.responses) >= d.voters/2:
		// With an even number of voters, any two majorities share two voters, so one voter may safely lose
		// its state, and without this member's vote there may be no leader. This rule does not apply if the
		// responses disagree on the number of voters: any of the numbers may be current, and a lagging member
		// may still use an old one.
		return Admitted
	}
	return Undecided
}

// Term returns the highest term that any responder knows. The admitted member must not vote in this term,
// because it may have done so before it lost its data.
func (d *Decider) Term() (term uint64) {
	for _, resp := range d.responses {
		term = max(term, resp.Term)
	}
	return term
}
