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
		"at once": {[]error{nil}, 1, true},
		"after a while": {
			[]error{member.ErrKeyspaceMoveStarted, member.ErrKeyspaceMoving, member.ErrKeyspaceMoving, nil}, 4, true,
		},
		"after the move of somebody": {
			[]error{member.ErrKeyspaceMoving, member.ErrKeyspaceMoveStarted, member.ErrKeyspaceMoving, nil}, 4, true,
		},
		"without success": {
			[]error{member.ErrKeyspaceMoveStarted, member.ErrKeyspaceMoving, member.ErrKeyspaceMoveStarted}, 3, false,
		},
		"without success, and an answer": {[]error{member.ErrKeyspaceMoveStarted, context.Canceled}, 2, false},
	} {
		access, r := &fakeMover{answers: c.answers}, &Reconciler{EventRecorder: events.NewFakeRecorder(9)}
		began := time.Now()
		g := &raftGroupBalancer{
			latestLoad:            &groups.LoadMeasurement{Keyspaces: []groups.KeyspaceLoad{{Name: "a", GroupID: 1}}},
			activeKeyspaceMove:    &groups.Decision{Action: groups.MoveKeyspace, KeyspaceName: "a", SourceGroupID: 1, TargetGroupID: 2},
			keyspaceMoveStartedAt: began,
		}
		for pass := 0; g.activeKeyspaceMove != nil && pass < 20; pass++ {
			o := &observedCluster{
				now: began.Add(time.Duration(pass) * time.Minute), cluster: testCluster(), memberClient: access,
				raftGroupsStatus: &v1alpha1.GroupsStatus{},
			}
			r.moveKeyspace(t.Context(), o, g)
		}
		if access.calls != c.calls || g.keyspacesWithFailedMove["a"] == c.moved {
			t.Errorf("%s: %d calls, and it stays: %t", name, access.calls, g.keyspacesWithFailedMove["a"])
		}
	}
}
