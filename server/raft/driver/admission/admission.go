package admission

// A Decider decides from the responses of the other members whether a member with an empty data directory may
// participate in Raft. It has no clock, network or goroutine: the caller queries the other members and
// records their responses.
type Decider struct {
	// maxVoterCount is the largest reported number of voters, including this member. initialVoterCount is the number in
	// the initial cluster configuration.
	maxVoterCount, initialVoterCount int
	responsesByMember                map[uint64]Response
}

// Response is what another member reports about the member that awaits admission, and about itself.
type Response struct {
	// RequesterHasStarted is set if the member that awaits admission has participated before.
	RequesterHasStarted bool
	// RequesterWasRemoved means that the member that awaits admission is no longer part of the cluster.
	RequesterWasRemoved bool
	// HasEmptyLog is set if the responder's Raft log also holds nothing but the initial state.
	HasEmptyLog bool
	// IsLeader is set if the responder is the leader, and has confirmed it with a ReadIndex round that
	// started after the request.
	IsLeader bool
	// IsLegacyVersion is set if the responder runs an older version that reports neither HasEmptyLog nor IsLeader.
	IsLegacyVersion bool
	// VoterCount is the number of voters in the group, or 0 if the responder did not report it.
	VoterCount int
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
	// RejectedDataLost means that the member has participated before and lost its data. It must never participate
	// again.
	RejectedDataLost
	// RejectedRemoved means that the member that awaits admission is no longer part of the cluster.
	RejectedRemoved
)

// NewDecider returns a Decider for a member of a group with the given number of voters.
func NewDecider(voters int) *Decider {
	return &Decider{maxVoterCount: voters, initialVoterCount: voters, responsesByMember: map[uint64]Response{}}
}

// RecordResponse merges a member's response with its earlier ones.
func (d *Decider) RecordResponse(from uint64, resp Response) {
	old := d.responsesByMember[from]
	resp.RequesterHasStarted = resp.RequesterHasStarted || old.RequesterHasStarted
	resp.RequesterWasRemoved = resp.RequesterWasRemoved || old.RequesterWasRemoved
	resp.HasEmptyLog = resp.HasEmptyLog || old.HasEmptyLog
	resp.IsLeader = resp.IsLeader || old.IsLeader
	d.responsesByMember[from] = resp
	d.maxVoterCount = max(d.maxVoterCount, resp.VoterCount)
}

// Decide returns the decision that the responses so far support.
func (d *Decider) Decide() Decision {
	empty, hasLeader, legacy, started := 0, false, false, false
	even := d.maxVoterCount%2 == 0 && d.maxVoterCount == d.initialVoterCount
	for _, resp := range d.responsesByMember {
		if resp.RequesterWasRemoved {
			return RejectedRemoved
		}
		started = started || resp.RequesterHasStarted
		hasLeader = hasLeader || resp.IsLeader
		legacy = legacy || resp.IsLegacyVersion
		even = even && (resp.VoterCount == 0 || resp.VoterCount == d.maxVoterCount)
		if resp.HasEmptyLog {
			empty++
		}
	}
	switch {
	case started:
		return RejectedDataLost
	case legacy:
		// Older versions report neither an empty log nor leadership, so apply the admission rule of those
		// versions.
		return Admitted
	case empty == len(d.responsesByMember) && empty+1 > d.maxVoterCount/2:
		// A new cluster is bootstrapping. This is indistinguishable from a cluster whose only other member
		// with data is down and never reached the responders. However, if any responder has entries, this
		// member may have acknowledged them, and it waits for a leader instead.
		return Admitted
	case hasLeader:
		// The leader's entries are on a majority that excludes this member, and the leader would know of any
		// entry that this member acknowledged in its term.
		return Admitted
	case even && len(d.responsesByMember) >= d.maxVoterCount/2:
		// With an even number of voters, any two majorities share two voters, so one voter may safely lose
		// its state, and without this member's vote there may be no leader. This rule does not apply if the
		// responses disagree on the number of voters: any of the numbers may be current, and a lagging member
		// may still use an old one.
		return Admitted
	}
	return Undecided
}

// HighestKnownTerm returns the highest term that any responder knows. The admitted member must not vote in this term,
// because it may have done so before it lost its data.
func (d *Decider) HighestKnownTerm() (term uint64) {
	for _, resp := range d.responsesByMember {
		term = max(term, resp.Term)
	}
	return term
}
