package admission

// A Decider decides from the responses of the other members whether a member with an empty data directory may
// participate in Raft. It has no clock, network or goroutine: the caller queries the other members and
// records their responses.
type Decider struct {
	// maxVoterCount is the largest number of voters, including this member, that any responder has reported.
	// initialVoterCount is the number of voters in this member's initial cluster configuration.
	maxVoterCount, initialVoterCount int
	responsesByMember                map[uint64]Response
	// queried holds the members to which a query has ended, with or without a response.
	queried map[uint64]bool
}

// Response is another member's answer to a member that is starting with an empty data directory (the
// requester). It says what the responder knows about the requester, and describes the responder's own state.
type Response struct {
	// RequesterHasStarted is true if the responder knows that the requesting member has participated in the
	// cluster before.
	RequesterHasStarted bool
	// RequesterWasRemoved is true if the requesting member has been removed from the cluster.
	RequesterWasRemoved bool
	// HasEmptyLog is true if the responder's Raft log holds nothing but the cluster's initial state.
	HasEmptyLog bool
	// IsLeader is set if the responder is the leader, and has confirmed it with a ReadIndex round that
	// started after the request.
	IsLeader bool
	// IsLegacyVersion is set if the responder runs an older version that reports neither HasEmptyLog nor IsLeader.
	IsLegacyVersion bool
	// VoterCount is the number of voters in the group, or 0 if the responder did not report it.
	VoterCount int
	// Term is the highest Raft term that the responding member has seen.
	Term uint64
}

// Decision is the outcome of Decider.Decide.
type Decision int

const (
	// Undecided means that more responses are needed.
	Undecided Decision = iota
	// Admitted means that the member may participate in Raft.
	Admitted
	// RejectedDataLost means that the member has participated before and lost its data. It must never participate
	// again.
	RejectedDataLost
	// RejectedRemoved means that the member may not participate because it has been removed from the cluster.
	RejectedRemoved
)

// NewDecider returns a Decider for a member of a group with the given number of voters.
func NewDecider(voters int) *Decider {
	return &Decider{
		maxVoterCount:     voters,
		initialVoterCount: voters,
		responsesByMember: map[uint64]Response{},
		queried:           map[uint64]bool{},
	}
}

// RecordFailure records that a query to a member has failed or timed out.
func (d *Decider) RecordFailure(member uint64) { d.queried[member] = true }

// RecordResponse merges a member's response with its earlier ones.
func (d *Decider) RecordResponse(from uint64, resp Response) {
	old := d.responsesByMember[from]
	resp.RequesterHasStarted = resp.RequesterHasStarted || old.RequesterHasStarted
	resp.RequesterWasRemoved = resp.RequesterWasRemoved || old.RequesterWasRemoved
	resp.HasEmptyLog = resp.HasEmptyLog || old.HasEmptyLog
	resp.IsLeader = resp.IsLeader || old.IsLeader
	d.responsesByMember[from] = resp
	d.queried[from] = true
	d.maxVoterCount = max(d.maxVoterCount, resp.VoterCount)
}

// Decide returns the decision that the responses so far support.
func (d *Decider) Decide() Decision {
	empty := 0
	hasLeader := false
	legacy := false
	started := false
	even := d.maxVoterCount%2 == 0 && d.maxVoterCount == d.initialVoterCount
	for _, resp := range d.responsesByMember {
		if resp.RequesterWasRemoved {
			return RejectedRemoved
		}
		started = started || resp.RequesterHasStarted
		hasLeader = hasLeader || resp.IsLeader
		legacy = legacy || resp.IsLegacyVersion
		agreesOnVoterCount := resp.VoterCount == 0 || resp.VoterCount == d.maxVoterCount
		even = even && agreesOnVoterCount
		if resp.HasEmptyLog {
			empty++
		}
	}
	switch {
	case started:
		return RejectedDataLost
	case legacy:
		// A responder runs an older version, which reports neither an empty log nor leadership. Apply the
		// rule of those versions, which admit any member that is not known to have started before.
		return Admitted
	case hasLeader:
		// Admit the member, because a confirmed leader has no record that it ever started. No data can be
		// lost: the leader's entries are stored on a majority without this member, and the leader would know
		// if this member had acknowledged any entry in the current term.
		return Admitted
	case len(d.queried)+1 < d.initialVoterCount:
		// Wait for the remaining queries. A member that has data but no leader responds later than the empty
		// ones, which might be a majority.
		return Undecided
	case empty == len(d.responsesByMember) && empty+1 > d.maxVoterCount/2:
		// Admit the member, because a new cluster is bootstrapping: this member and those that responded form
		// a majority, and all have empty logs. If any of them had entries, this member might have
		// acknowledged them before losing its data, and would have to wait for a leader. One case cannot be
		// detected: the only members that have data are down or unreachable.
		return Admitted
	case even && len(d.responsesByMember) >= d.maxVoterCount/2:
		// Admit the member without waiting for a leader, since none may be electable without its vote. This
		// is safe with an even number of voters: any two majorities then share at least two voters, so one of
		// them may lose its data. It requires that all responses agree on the number of voters, because a
		// lagging member may report an outdated number.
		return Admitted
	}
	return Undecided
}

// HighestKnownTerm returns the highest term that any responder knows. Once admitted, the member must not vote
// in that term or an earlier one, because it may already have done so before it lost its data.
func (d *Decider) HighestKnownTerm() (term uint64) {
	for _, resp := range d.responsesByMember {
		term = max(term, resp.Term)
	}
	return term
}
