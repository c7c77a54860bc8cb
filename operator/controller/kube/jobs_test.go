package kube

import (
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// EKS has no default StorageClass. The scheduler reports only that a PVC is unbound.
func TestJobReportsMissingStorageClass(t *testing.T) {
	job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: "apps", Name: "take", UID: "1"}}
	yes, class := true, "gp3"
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "apps", Name: "take-x", Labels: map[string]string{batchv1.JobNameLabel: "take"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "Job", Name: "take", UID: "1", Controller: &yes}},
		},
		Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: "backup", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "backups"},
		}}}},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Message: "pod has unbound immediate PersistentVolumeClaims",
		}}},
	}
	for reason, named := range map[string]*string{"StorageClassMissing": nil, "Unschedulable": &class} {
		pvc := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: "apps", Name: "backups"},
			Spec:       corev1.PersistentVolumeClaimSpec{StorageClassName: named},
			Status:     corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending},
		}
		c := fake.NewClientBuilder().WithObjects(pod, pvc).Build()
		got, err := ObserveJobState(t.Context(), c, c, job)
		if err != nil || got.PodProblemReason != reason || reason != "Unschedulable" && !strings.Contains(got.PodProblem, "PVC backups") {
			t.Errorf("want %s, got %+v, %v", reason, got, err)
		}
	}
}
