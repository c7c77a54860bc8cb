package raftgroup

// ServingState says whether a member can serve writes, linearizable reads and watches, or why not. Redirects, RPCs that
// require a leader, readiness and the client port all follow it.
//
// Mere slowness is no reason, and no fault holds on all members while a quorum could serve. Otherwise a cluster that is
// slow would turn all of its clients away.
type ServingState uint32

const (
	Serving ServingState = iota
	// ServingSoon means that the member has lacked a leader, or has been behind, for less than an election timeout.
	ServingSoon
	// CutOff means that the member has had no working connection to a leader for an election timeout.
	CutOff
	// CatchingUp means that the member lacks what the leader has committed, after a restart or because it needs a
	// snapshot.
	CatchingUp
	// DiskHung means that Group.IsDiskHung is true.
	DiskHung
)

// IsFault reports whether the member's clients should try another member instead of waiting.
func (s ServingState) IsFault() bool { return s != Serving && s != ServingSoon }

// String completes a sentence that begins with "the member".
func (s ServingState) String() string {
	return [...]string{
		Serving:     "is serving",
		ServingSoon: "is waiting for a leader",
		CutOff:      "is cut off from the leader",
		CatchingUp:  "is catching up with the leader",
		DiskHung:    "is waiting for a disk that does not respond",
	}[s]
}
