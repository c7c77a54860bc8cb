package membertest

import (
	"errors"
	"testing"

	"metastore.io/metastore/operator/member"
)

const (
	peer0 = "http://x-0.x-peers.ns.svc:2380"
	peer1 = "http://x-1.x-peers.ns.svc:2380"
	end0  = "http://x-0.x-peers.ns.svc:2379"
)

func TestFakeEnforcesMembershipRules(t *testing.T) {
	f := NewFakeCluster()
	if got := f.StartServer("x-1", "v1", peer1, false, ""); got != ExitOtherError {
		t.Fatalf("a joiner without a cluster: %d", got)
	}
	f.StartServer("x-0", "v0", peer0, true, "")
	id, err := f.AddLearner(t.Context(), nil, peer1)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.PromoteLearner(t.Context(), nil, id); !errors.Is(err, member.ErrTemporarilyRejected) {
		t.Errorf("promoted before it started: %v", err)
	}
	if got := f.StartServer("x-1", "v1", peer1, false, ""); got != StillRunning {
		t.Fatalf("the learner: %d", got)
	}
	if err := f.PromoteLearner(t.Context(), nil, id); err != nil {
		t.Fatal(err)
	}
	f.StopServer("x-1")
	if v := f.Observe(t.Context(), []string{end0}); v.MemberListErr == nil || v.StatusByEndpoint[end0].LeaderID != 0 {
		t.Errorf("one of two voters is a quorum: %+v", v)
	}
	if _, err := f.AddLearner(t.Context(), nil, "http://x-2:2380"); err == nil {
		t.Error("a change without a quorum")
	}
}

func TestFakeRejectsRemovedMembers(t *testing.T) {
	f := NewFakeCluster()
	f.StartServer("x-0", "v0", peer0, true, "")
	id, _ := f.AddLearner(t.Context(), nil, peer1)
	f.StartServer("x-1", "v1", peer1, false, "")
	if err := f.RemoveMember(t.Context(), nil, id); err != nil {
		t.Fatal(err)
	}
	f.StopServer("x-1")
	if _, err := f.AddLearner(t.Context(), nil, peer1); err != nil {
		t.Fatal(err)
	}
	if got := f.StartServer("x-1", "v1", peer1, false, ""); got != ExitMemberRemoved {
		t.Errorf("a removed member's data was started: %d", got)
	}
	if got := f.StartServer("x-1", "v2", peer1, false, ""); got != StillRunning {
		t.Errorf("an empty volume: %d", got)
	}
	f.WipeVolume("v2")
	f.StopServer("x-1")
	if got := f.StartServer("x-1", "v2", peer1, false, ""); got != ExitDataDirEmpty {
		t.Errorf("a wiped volume: %d", got)
	}
}
