package admission

import "testing"

func TestDecide(t *testing.T) {
	var (
		empty   = Response{HasEmptyLog: true}
		follows = Response{}
		leads   = Response{IsLeader: true}
		started = Response{RequesterHasStarted: true}
		removed = Response{RequesterWasRemoved: true}
		older   = Response{IsLegacyVersion: true}
	)
	of := func(a ...Response) []Response { return a }
	for _, c := range []struct {
		name    string
		voters  int
		answers []Response
		want    Decision
	}{
		{"silence", 3, nil, Undecided},
		{"silence", 5, nil, Undecided},
		{"silence", 7, nil, Undecided},
		{"a new cluster", 3, of(empty), Admitted},
		{"a new cluster, one too few", 5, of(empty), Undecided},
		{"a new cluster", 5, of(empty, empty), Admitted},
		{"a new cluster, one too few", 7, of(empty, empty), Undecided},
		{"a new cluster", 7, of(empty, empty, empty), Admitted},
		{"one that lags", 3, of(follows), Undecided},
		{"a quorum without a leader", 3, of(follows, follows), Undecided},
		{"some have entries", 5, of(follows, empty), Undecided},
		{"some have entries", 7, of(follows, follows, follows, empty, empty), Undecided},
		{"one has entries, which this one may have acknowledged", 3, of(follows, empty), Undecided},
		{"one has entries, which this one may have acknowledged", 5, of(empty, follows, empty), Undecided},
		{"a late first start", 3, of(leads), Admitted},
		{"a late first start", 5, of(empty, leads, empty), Admitted},
		{"a late first start", 5, of(follows, leads), Admitted},
		{"a late first start", 7, of(leads), Admitted},
		{"lost data", 3, of(empty, started), RejectedDataLost},
		{"lost data", 5, of(leads, empty, empty, started), RejectedDataLost},
		{"lost data", 7, of(empty, empty, empty, older, started), RejectedDataLost},
		{"removed", 3, of(started, removed), RejectedRemoved},
		{"an older version", 3, of(older), Admitted},
		{"two members, of which one waits for this vote", 2, of(follows), Admitted},
		{"four members, of which two wait for this vote", 4, of(follows, follows), Admitted},
		{"four members", 4, of(follows), Undecided},
		{"four members that have become five", 4, of(follows, Response{VoterCount: 5}), Undecided},
		{"four members that have become three", 4, of(Response{VoterCount: 3}, Response{VoterCount: 3}), Undecided},
		{"four members, of which one does not know it yet", 3, of(Response{VoterCount: 4}, Response{VoterCount: 3}), Undecided},
		{
			"three members that have become four, which the last one may not know", 3,
			of(Response{VoterCount: 4}, Response{VoterCount: 4}), Undecided,
		},
		{"alone", 1, nil, Admitted},
	} {
		d := NewDecider(c.voters)
		for i, a := range c.answers {
			d.RecordResponse(uint64(i+2), a)
		}
		for i := len(c.answers); i < c.voters-1; i++ {
			d.RecordFailure(uint64(i + 2))
		}
		if got := d.Decide(); got != c.want {
			t.Errorf("%s of %d: %v, not %v", c.name, c.voters, got, c.want)
		}
	}
}

func TestEmptyMajorityWaitsForEveryQuery(t *testing.T) {
	for voters := 3; voters <= 7; voters++ {
		d := NewDecider(voters)
		for id := 2; id < voters; id++ {
			d.RecordResponse(uint64(id), Response{HasEmptyLog: true})
		}
		if got := d.Decide(); got != Undecided {
			t.Errorf("%d voters, one query is pending: got %v", voters, got)
		}
		d.RecordFailure(uint64(voters))
		if got := d.Decide(); got != Admitted {
			t.Errorf("%d voters, the last query failed: got %v", voters, got)
		}
	}
}

// The Decider remembers that a responder once had an empty log. That responder had no entry that the new
// member could have forgotten, even if it has entries now.
func TestDeciderRemembersResponses(t *testing.T) {
	d := NewDecider(5)
	d.RecordFailure(4)
	d.RecordFailure(5)
	d.RecordResponse(2, Response{HasEmptyLog: true, Term: 1})
	d.RecordResponse(2, Response{Term: 4})
	if got := d.Decide(); got != Undecided {
		t.Errorf("one member alone decides: %v", got)
	}
	d.RecordResponse(3, Response{HasEmptyLog: true, Term: 3})
	if got := d.Decide(); got != Admitted || d.HighestKnownTerm() != 4 {
		t.Errorf("%v, term %d", got, d.HighestKnownTerm())
	}
}
