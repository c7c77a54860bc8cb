package replica

import (
	"context"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"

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

func TestStalledStatesSayWhatToDo(t *testing.T) {
	const inStandby = "kubectl exec -n stores service/west -c metastore -- metastore "
	standby := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "stores", Name: "west"}}
	for _, c := range []struct {
		observed       member.Replica
		reason, advice string
	}{
		{member.Replica{Diverged: true, Revision: 7}, v1alpha1.ReasonReplicaDiverged, "discardDataAtRevision to 7"},
		{member.Replica{Diverged: true, DivergedKeyspace: "red"}, v1alpha1.ReasonReplicaDiverged, inStandby + "keyspace delete red"},
		{member.Replica{Diverged: true, BelongsToStandby: true}, v1alpha1.ReasonReplicaDiverged, inStandby + "keyspace delete blue"},
		{member.Replica{Phase: v1alpha1.ReplicaPromoted, PromotionID: "p"}, v1alpha1.ReasonReplicaRejected, "demote to p"},
	} {
		s := &Store{Spec: &v1alpha1.ReplicaSpec{}, Cluster: standby, Keyspace: "blue", observed: &c.observed}
		if got := s.Report(); !got.Stalled || got.Reason != c.reason || !strings.Contains(got.Message, c.advice) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// warningMembers start every replica with two warnings.
type warningMembers struct{ member.ReplicaAdmin }

func (warningMembers) StartReplica(context.Context, []string, string, member.ReplicaSource, int64) (member.Replica, error) {
	return member.Replica{Warnings: []string{"higher quota", "larger requests"}}, nil
}

func TestWarningsOfAStartBecomeAnEvent(t *testing.T) {
	s := &Store{Object: &v1alpha1.MetaStoreCluster{}, Spec: &v1alpha1.ReplicaSpec{}, members: warningMembers{}, observed: &member.Replica{}}
	recorder := events.NewFakeRecorder(3)
	s.Apply(t.Context(), nil, recorder)
	close(recorder.Events)
	<-recorder.Events // the start
	if got, want := <-recorder.Events, "Warning SourceSettingsDiffer higher quota; larger requests"; got != want {
		t.Errorf("the event is %q, want %q", got, want)
	}
}
