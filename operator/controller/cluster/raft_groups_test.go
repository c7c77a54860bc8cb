package cluster

import (
	"context"
	"testing"
	"time"

	"k8s.io/client-go/tools/events"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/groups"
)

// fakeMover returns scripted results for successive MoveKeyspace calls.
type fakeMover struct {
	member.Client
	answers []error
	calls   int
}

func (m *fakeMover) MoveKeyspace(context.Context, []string, string, uint32) error {
	m.calls++
	return m.answers[min(m.calls, len(m.answers))-1]
}

// A failed move must not be retried endlessly, so that other keyspaces can be moved.
func TestMoveKeyspace(t *testing.T) {
	for name, c := range map[string]struct {
		answers []error
		calls   int
		moved   bool
	}{
		"at once":                        {[]error{nil}, 1, true},
		"after a while":                  {[]error{member.ErrMoveStarted, member.ErrMoving, member.ErrMoving, nil}, 4, true},
		"after the move of somebody":     {[]error{member.ErrMoving, member.ErrMoveStarted, member.ErrMoving, nil}, 4, true},
		"without success":                {[]error{member.ErrMoveStarted, member.ErrMoving, member.ErrMoveStarted}, 3, false},
		"without success, and an answer": {[]error{member.ErrMoveStarted, context.Canceled}, 2, false},
	} {
		access, r := &fakeMover{answers: c.answers}, &Reconciler{Events: events.NewFakeRecorder(9)}
		began := time.Now()
		g := &balancer{
			load: &groups.Load{Keyspaces: []groups.Keyspace{{Name: "a", Group: 1}}},
			move: &groups.Decision{Action: groups.MoveKeyspace, Keyspace: "a", From: 1, To: 2}, moveStartedAt: began,
		}
		for pass := 0; g.move != nil && pass < 20; pass++ {
			o := &observation{now: began.Add(time.Duration(pass) * time.Minute), cluster: testCluster(), access: access, groups: &v1alpha1.GroupsStatus{}}
			r.moveKeyspace(t.Context(), o, g)
		}
		if access.calls != c.calls || g.failedMoves["a"] == c.moved {
			t.Errorf("%s: %d calls, and it stays: %t", name, access.calls, g.failedMoves["a"])
		}
	}
}
