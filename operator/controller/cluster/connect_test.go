package cluster

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// A member that is isolated from its peers is used only if no other member is left.
func TestConnectionPrefersReadyVoters(t *testing.T) {
	c := testCluster()
	o := &observedCluster{cluster: c, podsByOrdinal: map[int]*corev1.Pod{0: {}, 1: {}, 2: {}}}
	urls := func(ordinals ...int) (out []string) {
		for _, ordinal := range ordinals {
			out = append(out, resources.ClientURL(c, ordinal, false))
		}
		return out
	}
	member := func(ordinal int, role v1alpha1.MemberRole, ready bool) v1alpha1.MemberStatus {
		return v1alpha1.MemberStatus{Name: resources.PodName(c.Name, ordinal), Role: role, Ready: ready}
	}
	c.Status.Members = []v1alpha1.MemberStatus{
		member(0, v1alpha1.RoleLeader, true), member(1, v1alpha1.RoleFollower, false), member(2, v1alpha1.RoleLearner, true),
	}
	if got := o.lastKnownVoterURLs(); !slices.Equal(got, urls(0)) {
		t.Errorf("one voter is ready: %v", got)
	}
	c.Status.Members[0].Ready = false
	if got := o.lastKnownVoterURLs(); !slices.Equal(got, urls(0, 1)) {
		t.Errorf("no voter is ready: %v", got)
	}
}
