package driver

import "testing"

func TestNewcomer(t *testing.T) {
	var (
		empty   = NewcomerAnswer{Empty: true}
		follows = NewcomerAnswer{}
		leads   = NewcomerAnswer{Leads: true}
		started = NewcomerAnswer{Started: true}
		removed = NewcomerAnswer{Removed: true}
		older   = NewcomerAnswer{Older: true}
	)
	of := func(a ...NewcomerAnswer) []NewcomerAnswer { return a }
	for _, c := range []struct {
		name    string
		voters  int
		answers []NewcomerAnswer
		want    Admission
	}{
		{"silence", 3, nil, AwaitAnswers},
		{"silence", 5, nil, AwaitAnswers},
		{"silence", 7, nil, AwaitAnswers},
		{"a new cluster", 3, of(empty), Admitted},
		{"a new cluster, one too few", 5, of(empty), AwaitAnswers},
		{"a new cluster", 5, of(empty, empty), Admitted},
		{"a new cluster, one too few", 7, of(empty, empty), AwaitAnswers},
		{"a new cluster", 7, of(empty, empty, empty), Admitted},
		{"one that lags", 3, of(follows), AwaitAnswers},
		{"a quorum without a leader", 3, of(follows, follows), AwaitAnswers},
		{"some have entries", 5, of(follows, empty), AwaitAnswers},
		{"some have entries", 7, of(follows, follows, follows, empty, empty), AwaitAnswers},
		{"one has entries, which this one may have acknowledged", 3, of(follows, empty), AwaitAnswers},
		{"one has entries, which this one may have acknowledged", 5, of(empty, follows, empty), AwaitAnswers},
		{"a late first start", 3, of(leads), Admitted},
		{"a late first start", 5, of(empty, leads, empty), Admitted},
		{"a late first start", 5, of(follows, leads), Admitted},
		{"a late first start", 7, of(leads), Admitted},
		{"lost data", 3, of(empty, started), LostData},
		{"lost data", 5, of(leads, empty, empty, started), LostData},
		{"lost data", 7, of(empty, empty, empty, older, started), LostData},
		{"removed", 3, of(started, removed), WasRemoved},
		{"an older version", 3, of(older), Admitted},
		{"two members, of which one waits for this vote", 2, of(follows), Admitted},
		{"four members, of which two wait for this vote", 4, of(follows, follows), Admitted},
		{"four members", 4, of(follows), AwaitAnswers},
		{"four members that have become five", 4, of(follows, NewcomerAnswer{Voters: 5}), AwaitAnswers},
		{"four members that have become three", 4, of(NewcomerAnswer{Voters: 3}, NewcomerAnswer{Voters: 3}), AwaitAnswers},
		{"four members, of which one does not know it yet", 3, of(NewcomerAnswer{Voters: 4}, NewcomerAnswer{Voters: 3}), AwaitAnswers},
		{"three members that have become four, which the last one may not know", 3, of(NewcomerAnswer{Voters: 4}, NewcomerAnswer{Voters: 4}), AwaitAnswers},
		{"alone", 1, nil, Admitted},
	} {
		n := NewNewcomer(c.voters)
		for i, a := range c.answers {
			n.Hear(uint64(i+2), a)
		}
		if got := n.Decide(); got != c.want {
			t.Errorf("%s of %d: %v, not %v", c.name, c.voters, got, c.want)
		}
	}
}

// A member that was empty when it answered had no entry that the newcomer could have
// forgotten, also if it has one now.
func TestNewcomerRemembersAnswers(t *testing.T) {
	n := NewNewcomer(5)
	n.Hear(2, NewcomerAnswer{Empty: true, Term: 1})
	n.Hear(2, NewcomerAnswer{Term: 4})
	if got := n.Decide(); got != AwaitAnswers {
		t.Errorf("one member alone decides: %v", got)
	}
	n.Hear(3, NewcomerAnswer{Empty: true, Term: 3})
	if got := n.Decide(); got != Admitted || n.Term() != 4 {
		t.Errorf("%v, term %d", got, n.Term())
	}
}
