package cluster

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/memberpvc"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/resources"
)

func testCluster() *v1alpha1.MetaStoreCluster {
	return &v1alpha1.MetaStoreCluster{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "x", UID: "u"},
		Spec:       v1alpha1.MetaStoreClusterSpec{Replicas: 3, Engine: v1alpha1.EngineMemory},
	}
}

func TestPodStateInCrashLoop(t *testing.T) {
	since := metav1.NewTime(time.Unix(1000, 0))
	ended := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3}}
	pod := &corev1.Pod{Status: corev1.PodStatus{
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: since}},
		ContainerStatuses: []corev1.ContainerStatus{
			{Name: "sidecar", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
			{
				Name:                 resources.MemberContainerName,
				State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
				LastTerminationState: ended,
			},
		},
	}}
	f := toPlannerPod(pod)
	if f.Running || f.Ready || f.ExitCode != 3 || f.WaitingReason != "CrashLoopBackOff" || !f.ReadyChangedAt.Equal(since.Time) {
		t.Errorf("waiting: %+v", f)
	}
	pod.Status.ContainerStatuses[1].State = corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	if f := toPlannerPod(pod); !f.Running || f.ExitCode != 0 {
		t.Errorf("running again, an old end counts no more: %+v", f)
	}
	pod.Status.ContainerStatuses[1].State = ended
	if f := toPlannerPod(pod); f.ExitCode != 3 {
		t.Errorf("just ended: %+v", f)
	}
}

// An unready pod was ready earlier if its Ready condition changed long after it was scheduled.
func TestPodThatWasReady(t *testing.T) {
	scheduled := metav1.Now()
	for after, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		pod := &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{
			{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: scheduled},
			{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(scheduled.Add(after))},
		}}}
		if f := toPlannerPod(pod); f.WasReady != want {
			t.Errorf("not ready since %s after it was scheduled: was ready %t", after, f.WasReady)
		}
	}
}

func TestUnschedulablePodMessage(t *testing.T) {
	pod := &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
		Message: "0/3 nodes are available: 3 Insufficient memory.",
	}}}}
	if got := toPlannerPod(pod).WaitingReason; !strings.HasPrefix(got,
		"the pod is unschedulable (0/3 nodes are available: 3 Insufficient memory); ") {
		t.Error(got)
	}
	pod.Status.Conditions[0].Message = "0/3 nodes are available: " +
		"1 node(s) didn't match pod topology spread constraints, 2 node(s) had volume node affinity conflict."
	if got := toPlannerPod(pod); !got.ViolatesTopologySpread || !strings.Contains(got.WaitingReason, "spec.requiredSpread") {
		t.Errorf("%+v", got)
	}
}

func TestMembersAreMatchedByPeerURL(t *testing.T) {
	o := &observedCluster{cluster: testCluster()}
	for _, c := range []struct {
		url  string
		want int
	}{
		{"http://x-2.x-peers.ns.svc:2380", 2},
		{"https://x-2.x-peers.ns.svc:2380", 2},
		{"http://x-2.x-peers.other.svc:2380", -1},
		{"http://y-2.x-peers.ns.svc:2380", -1},
		{"http://x-02.x-peers.ns.svc:2380", -1},
		{"http://10.0.0.1:2380", -1},
		{"::", -1},
	} {
		got, secure := o.memberOrdinalFromPeerURL(member.Member{Name: "x-0", PeerURLs: []string{c.url}})
		if got != c.want || secure != strings.HasPrefix(c.url, "https:") {
			t.Errorf("%s: %d, want %d; https %v", c.url, got, c.want, secure)
		}
	}
}

// The PVC identifies a member even if the member has a different peer URL.
func TestMembersAreMatchedByPVC(t *testing.T) {
	o := &observedCluster{
		cluster: testCluster(), memberResponses: member.ClusterView{ClusterID: 0xc1},
		pvcsByOrdinal: map[int]*corev1.PersistentVolumeClaim{},
	}
	for ordinal, annotations := range []map[string]string{
		{memberpvc.AnnotationClusterID: "c2", annotationMemberID: "a"}, // this PVC belongs to another cluster
		{memberpvc.AnnotationClusterID: "c1", annotationMemberID: "a"},
		{memberpvc.AnnotationClusterID: "c1"},
	} {
		o.pvcsByOrdinal[ordinal] = &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Annotations: annotations}}
	}
	o.memberResponses.Members = []member.Member{
		{ID: 0xa, PeerURLs: []string{"http://x-0.x-peers.other.svc:2380"}}, {ID: 0xb, PeerURLs: []string{"http://x-2.x-peers.ns.svc:2380"}},
	}
	got := o.toPlannerMembers()
	if got[0].Ordinal != 1 || !got[0].PeerURLMismatch || got[1].Ordinal != 2 || got[1].PeerURLMismatch {
		t.Errorf("%+v", got)
	}
}

func TestLeaderIsTakenFromHighestTerm(t *testing.T) {
	o := &observedCluster{memberResponses: member.ClusterView{StatusByEndpoint: map[string]member.Status{
		"old": {RaftTerm: 3, LeaderID: 9}, "cut": {RaftTerm: 4}, "new": {RaftTerm: 4, LeaderID: 7},
	}}}
	if got := o.leaderID(); got != 7 {
		t.Errorf("leader %d", got)
	}
}

func TestVersionsCompareByNumbers(t *testing.T) {
	for _, pair := range [][2]string{{"3.7.3", "3.10.0"}, {"3.7", "3.7.1"}, {"0.1.0", "1"}} {
		if compareVersions(pair[0], pair[1]) >= 0 || compareVersions(pair[1], pair[0]) <= 0 {
			t.Errorf("%s is not below %s", pair[0], pair[1])
		}
	}
}

// EKS has no default storage class.
func TestPVCWithoutStorageClassMessage(t *testing.T) {
	now := time.Now()
	r := &Reconciler{Now: func() time.Time { return now }}
	for age, want := range map[time.Duration]string{time.Second: "", time.Minute: "set spec.storage.storageClassName"} {
		pvc := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Name: "data-x-0", CreationTimestamp: metav1.NewTime(now.Add(-age))},
		}
		pvc.Status.Phase = corev1.ClaimPending
		f, err := r.toPlannerVolume(t.Context(), pvc, 1, false)
		if err != nil || !f.Unbound || (f.StorageClassError == "") != (want == "") || !strings.Contains(f.StorageClassError, want) {
			t.Errorf("after %s: %+v, %v", age, f, err)
		}
	}
}
