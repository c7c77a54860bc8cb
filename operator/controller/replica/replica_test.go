package replica

import (
	"testing"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

func TestNewStandbyIsLoadingUntilAllKeyspacesAre(t *testing.T) {
	for _, c := range []struct {
		last, want v1alpha1.ReplicaPhase
		isLoading  bool
	}{
		{last: v1alpha1.ReplicaStarting, isLoading: true, want: v1alpha1.ReplicaLoading},
		{last: v1alpha1.ReplicaLoading, isLoading: true, want: v1alpha1.ReplicaLoading},
		{last: v1alpha1.ReplicaLoading, isLoading: false, want: v1alpha1.ReplicaFollowing},
		{last: v1alpha1.ReplicaFollowing, isLoading: true, want: v1alpha1.ReplicaFollowing},
	} {
		s := &Store{Spec: &v1alpha1.ReplicaSpec{}, LastStatus: &v1alpha1.ReplicaStatus{Phase: c.last}}
		s.record(member.Replica{Phase: v1alpha1.ReplicaFollowing, HasSource: true, AllKeyspaces: true, IsStandbyLoading: c.isLoading}, nil)
		if got, report := s.Status().Phase, s.Report(); got != c.want || report.BlocksReady != (c.want == v1alpha1.ReplicaLoading) {
			t.Errorf("%+v: got phase %s and %+v", c, got, report)
		}
	}
}
