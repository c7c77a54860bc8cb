package cluster

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const (
	filePending  = corev1.PersistentVolumeClaimFileSystemResizePending
	nodeFailed   = corev1.PersistentVolumeClaimNodeResizeError
	driverFailed = corev1.PersistentVolumeClaimControllerResizeError

	// The error messages in this test are those that external-resizer and the kubelet write to a PVC.
	inUse   = "failed to expand pvc with rpc error: code = FailedPrecondition desc = volume is published"
	badDisk = "failed to expand pvc with rpc error: code = Internal desc = resize2fs: bad magic number"
)

func TestVolumeExpansionState(t *testing.T) {
	now, timeout := time.Now(), 5*time.Minute
	type conditions map[corev1.PersistentVolumeClaimConditionType]string
	for _, c := range []struct {
		what       string
		conditions conditions
		since      time.Duration // the age of the conditions
		pod        time.Duration // the age of the pod
		restart    bool
		problem    string
	}{
		{"nothing grows", nil, 0, time.Hour, false, ""},
		{"it may still grow by itself", conditions{filePending: ""}, time.Minute, time.Hour, false, ""},
		{"it waits for a new pod", conditions{filePending: ""}, timeout, time.Hour, true, ""},
		{"the driver says so", conditions{filePending: "", nodeFailed: inUse}, timeout, time.Hour, true, ""},
		{"there is a new pod", conditions{filePending: ""}, time.Hour, time.Minute, false, ""},
		{"the new pod did not help", conditions{filePending: "", nodeFailed: inUse}, time.Hour, time.Minute, false, inUse},
		{"a restart would not help", conditions{filePending: "", nodeFailed: badDisk}, time.Hour, 2 * time.Hour, false, badDisk},
		{"the driver needs the volume for itself", conditions{driverFailed: inUse}, time.Hour, 2 * time.Hour, false, "set spec.hibernated"},
		{
			"which it had, and the file system comes next", conditions{driverFailed: inUse, filePending: ""},
			time.Minute, time.Hour, false, "",
		},
		{"the driver has not answered yet", conditions{}, time.Minute, time.Hour, false, ""},
		{"nobody says why it does not grow", conditions{}, time.Hour, 2 * time.Hour, false, "its capacity is still 1Gi instead of 2Gi"},
		{"the driver has failed", conditions{driverFailed: badDisk}, time.Hour, 2 * time.Hour, false, badDisk},
	} {
		pvc := &corev1.PersistentVolumeClaim{}
		for kind, message := range c.conditions {
			pvc.Status.Conditions = append(pvc.Status.Conditions, corev1.PersistentVolumeClaimCondition{
				Type: kind, Status: corev1.ConditionTrue, Message: message, LastTransitionTime: metav1.NewTime(now.Add(-c.since)),
			})
		}
		if got := needsRestartToResize(pvc, now.Add(-c.pod), now, timeout); got != c.restart {
			t.Errorf("%s: restart is %v", c.what, got)
		}
		pvc.Status.Phase, pvc.Status.Capacity = corev1.ClaimBound, corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
		pvc.Spec.Resources.Requests = pvc.Status.Capacity
		if c.conditions != nil {
			pvc.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("2Gi")}
		}
		pvc.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: resources.FieldManager, Time: &metav1.Time{Time: now.Add(-c.since)}}}
		if got := (&observedCluster{now: now}).volumeExpansionProblem(pvc,
			plan.Pod{CreatedAt: now.Add(-c.pod)}); (got == "") != (c.problem == "") || !strings.Contains(got, c.problem) {
			t.Errorf("%s: the problem is %q", c.what, got)
		}
	}
}

// Some volumes can be expanded only while no pod uses them. A working member is stopped for such an expansion
// only while other members serve, and is not stopped again after a failed attempt.
func TestOfflineExpansionRestarts(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(*observedCluster)
		want   plan.RestartReason
	}{
		{"one of three", func(*observedCluster) {}, plan.RestartForOfflineExpansion},
		{"the only one", func(o *observedCluster) { o.plannerState.Spec.Replicas = 1 }, ""},
		{"the only one, whose volume is full", func(o *observedCluster) {
			o.plannerState.Spec.Replicas, o.plannerState.PodsByOrdinal = 1, map[int]plan.Pod{0: {ExitCode: plan.ExitCodeVolumeFull}}
		}, plan.RestartForOfflineExpansion},
		{"the only one, which is to get company", func(o *observedCluster) {
			o.plannerState.MembershipKnown, o.plannerState.Members = true, []plan.Member{{}}
		}, ""},
		{"one that starts", func(o *observedCluster) { o.plannerState.PodsByOrdinal = map[int]plan.Pod{0: {Running: true}} }, ""},
		{"users restart the pods", func(o *observedCluster) { o.plannerState.Spec.UsesOnDeleteStrategy = true }, ""},
		{"its node does not answer", func(o *observedCluster) {
			o.plannerState.PodsByOrdinal[0] = plan.Pod{HasExpansionFinalizer: true, Terminating: true, NodeUnreachable: true}
		}, ""},
		{"the driver tries again", func(o *observedCluster) {
			o.plannerState.PodsByOrdinal[0] = plan.Pod{HasExpansionFinalizer: true, Terminating: true}
			o.pvcsByOrdinal[0].Status.Conditions = nil
		}, plan.RestartForOfflineExpansion},
		{"it has grown", func(o *observedCluster) {
			o.pvcsByOrdinal[0].Status.Capacity = o.pvcsByOrdinal[0].Spec.Resources.Requests
		}, ""},
		{"only the file system is left", func(o *observedCluster) {
			o.pvcsByOrdinal[0].Status.Conditions = append(o.pvcsByOrdinal[0].Status.Conditions,
				corev1.PersistentVolumeClaimCondition{Type: filePending, Status: corev1.ConditionTrue})
		}, ""},
		{"its claim is being deleted", func(o *observedCluster) {
			o.plannerState.VolumesByOrdinal[0] = plan.Volume{Terminating: true}
		}, ""},
		{"its claim is being deleted, and the volume is full", func(o *observedCluster) {
			o.plannerState.PodsByOrdinal[0], o.plannerState.VolumesByOrdinal[0] = plan.Pod{
				ExitCode: plan.ExitCodeVolumeFull,
			}, plan.Volume{Terminating: true}
		}, ""},
		{"it gets another class", func(o *observedCluster) {
			o.plannerState.VolumesByOrdinal[0] = plan.Volume{StorageClassDiffers: true}
		}, ""},
		{"it was in vain", func(o *observedCluster) {
			o.pvcsByOrdinal[0].Annotations = map[string]string{annotationExpansionFailed: "2Gi"}
		}, ""},
		{"it was in vain for another member", func(o *observedCluster) {
			o.pvcsByOrdinal[1] = o.pvcsByOrdinal[0].DeepCopy()
			o.pvcsByOrdinal[1].Annotations = map[string]string{annotationExpansionFailed: "2Gi"}
		}, ""},
		{"it was in vain for another size", func(o *observedCluster) {
			o.pvcsByOrdinal[0].Annotations = map[string]string{annotationExpansionFailed: "1Gi"}
		}, plan.RestartForOfflineExpansion},
	} {
		pvc := &corev1.PersistentVolumeClaim{}
		pvc.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("2Gi")}
		pvc.Status.Phase, pvc.Status.Capacity = corev1.ClaimBound, corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
		pvc.Status.Conditions = []corev1.PersistentVolumeClaimCondition{{Type: driverFailed, Status: corev1.ConditionTrue, Message: inUse}}
		o := &observedCluster{pvcsByOrdinal: map[int]*corev1.PersistentVolumeClaim{0: pvc}}
		o.plannerState.Spec.Replicas, o.plannerState.PodsByOrdinal, o.plannerState.VolumesByOrdinal =
			3, map[int]plan.Pod{0: {Ready: true}}, map[int]plan.Volume{}
		c.change(o)
		o.fillVolumeExpansionState(time.Minute)
		if got := o.plannerState.PodsByOrdinal[0].PendingRestartReason; got != c.want {
			t.Errorf("%s: %q instead of %q", c.what, got, c.want)
		}
	}
}
