package kube

import (
	"context"
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// BackupOutcome returns the outcome in a backup's status, or "" if the backup has not finished.
func BackupOutcome(b *v1alpha1.MetaStoreBackup) backup.Outcome {
	switch {
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete):
		return backup.OutcomeComplete
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionFailed):
		return backup.OutcomeFailed
	}
	return ""
}

// ObserveJobState returns the state of a backup or restore Job, including the result in its newest pod's
// termination message. It returns nil if j is nil. The pods argument lists the Job's pods; live reads from
// the API server to find out why a pod was not created or scheduled.
func ObserveJobState(ctx context.Context, pods, live client.Reader, j *batchv1.Job) (*backup.JobState, error) {
	if j == nil {
		return nil, nil
	}
	f := &backup.JobState{Terminating: j.DeletionTimestamp != nil}
	for _, c := range j.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		switch c.Type {
		case batchv1.JobComplete:
			f.Complete = true
		case batchv1.JobFailed, batchv1.JobFailureTarget:
			f.Failed, f.FailedReason = true, c.Reason
		}
	}
	list := &corev1.PodList{}
	if err := pods.List(ctx, list, client.InNamespace(j.Namespace), client.MatchingLabels{batchv1.JobNameLabel: j.Name}); err != nil {
		return nil, fmt.Errorf("list the pods of Job %s: %w", j.Name, err)
	}
	ended, newest := newestJobPods(j, list.Items)
	if ended != nil {
		f.Result = jobResultFromPod(ended)
	}
	f.Running = newest != nil && newest.Status.Phase == corev1.PodRunning
	if newest != nil && newest != ended {
		f.PodProblemReason, f.PodProblem = ExplainPodNotRunning(newest)
	}
	if f.PodProblemReason == v1alpha1.ReasonBackupPodUnschedulable {
		pvc, err := pvcWithoutStorageClass(ctx, live, newest)
		if err != nil {
			return nil, err
		}
		if pvc != "" {
			f.PodProblemReason = v1alpha1.ReasonBackupStorageClassMissing
			f.PodProblem = fmt.Sprintf("PVC %s cannot be provisioned: it specifies no StorageClass, and there is no default one; set a "+
				"default StorageClass, or recreate the PVC with a class", pvc)
		}
	}
	if newest == nil && !f.Complete && !f.Failed && !f.Terminating {
		refusal, err := DiagnosePodRejection(ctx, live, j.Namespace, "Job", j.Name, "The pod of Job "+j.Name,
			func(string) bool { return true })
		if err != nil {
			return nil, err
		}
		if refusal != "" {
			f.PodProblemReason, f.PodProblem = v1alpha1.ReasonBackupPodForbidden, refusal
		}
	}
	return f, nil
}

// newestJobPods returns two of a Job's pods: ended is the newest one with a result in its termination
// message, and newest is the newest overall. Each may be nil.
func newestJobPods(j *batchv1.Job, pods []corev1.Pod) (ended, newest *corev1.Pod) {
	for i := range pods {
		p := &pods[i]
		if !metav1.IsControlledBy(p, j) {
			continue
		}
		if newest == nil || newest.CreationTimestamp.Before(&p.CreationTimestamp) {
			newest = p
		}
		if jobResultFromPod(p) != nil && (ended == nil || ended.CreationTimestamp.Before(&p.CreationTimestamp)) {
			ended = p
		}
	}
	return ended, newest
}

// jobResultFromPod returns the result in a pod's termination message, or nil.
func jobResultFromPod(p *corev1.Pod) *backup.JobResult {
	for _, s := range p.Status.ContainerStatuses {
		if s.Name != resources.MemberContainerName || s.State.Terminated == nil {
			continue
		}
		if r, err := backup.ParseJobResult(s.State.Terminated.Message); err == nil {
			return r
		}
	}
	return nil
}

// pvcWithoutStorageClass returns the name of a PVC of the pod that is pending because it has no StorageClass,
// or "".
func pvcWithoutStorageClass(ctx context.Context, live client.Reader, p *corev1.Pod) (string, error) {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		pvc := &corev1.PersistentVolumeClaim{}
		err := live.Get(ctx, client.ObjectKey{Namespace: p.Namespace, Name: v.PersistentVolumeClaim.ClaimName}, pvc)
		if client.IgnoreNotFound(err) != nil {
			return "", fmt.Errorf("get PVC %s: %w", v.PersistentVolumeClaim.ClaimName, err)
		}
		if err == nil && pvc.Status.Phase == corev1.ClaimPending && pvc.Spec.VolumeName == "" && pvc.Spec.StorageClassName == nil {
			return pvc.Name, nil
		}
	}
	return "", nil
}

// ExplainPodNotRunning explains why a pod is not running. It returns empty strings if there is no problem.
func ExplainPodNotRunning(p *corev1.Pod) (reason, message string) {
	if c := PodCondition(p, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		return v1alpha1.ReasonBackupPodUnschedulable, fmt.Sprintf("Pod %s cannot be scheduled: %s", p.Name, c.Message)
	}
	for _, s := range p.Status.ContainerStatuses {
		switch {
		case s.State.Waiting != nil && s.State.Waiting.Reason != "" && s.State.Waiting.Reason != "ContainerCreating" &&
			s.State.Waiting.Reason != "PodInitializing":
			return s.State.Waiting.Reason, fmt.Sprintf("Pod %s cannot start: %s", p.Name, s.State.Waiting.Message)
		case s.State.Terminated != nil && s.State.Terminated.ExitCode != 0:
			return v1alpha1.ReasonBackupPodFailed, fmt.Sprintf("Pod %s terminated with %s (exit code %d) and reported no result",
				p.Name, s.State.Terminated.Reason, s.State.Terminated.ExitCode)
		}
	}
	return "", ""
}

// PodCondition returns a pod's condition of the given type, or nil.
func PodCondition(p *corev1.Pod, t corev1.PodConditionType) *corev1.PodCondition {
	for i := range p.Status.Conditions {
		if p.Status.Conditions[i].Type == t {
			return &p.Status.Conditions[i]
		}
	}
	return nil
}
