package kube

import (
	"context"
	"fmt"
	"slices"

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

// listJobPods returns the pods of a Job, oldest first.
func listJobPods(ctx context.Context, from client.Reader, job *batchv1.Job) ([]corev1.Pod, error) {
	list := &corev1.PodList{}
	err := from.List(ctx, list, client.InNamespace(job.Namespace), client.MatchingLabels{batchv1.JobNameLabel: job.Name})
	if err != nil {
		return nil, fmt.Errorf("list the pods of Job %s: %w", job.Name, err)
	}
	pods := slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return !metav1.IsControlledBy(&p, job) })
	slices.SortStableFunc(pods, func(a, b corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	return pods, nil
}

// jobState returns the state of a Job, without the diagnosis of its pods. pods are ordered oldest first. Once
// the command has succeeded, the failures of other containers, of other pods and of the Job are irrelevant.
func jobState(job *batchv1.Job, pods []corev1.Pod) *backup.JobState {
	s := &backup.JobState{Terminating: job.DeletionTimestamp != nil, Started: job.Status.Succeeded+job.Status.Failed > 0}
	message, succeeded := job.Annotations[annotationJobResult]
	for i := range pods {
		container := mainContainerState(&pods[i])
		s.Started = s.Started || container.Running != nil || container.Terminated != nil
		if exit := container.Terminated; exit != nil && exit.ExitCode == 0 && !succeeded {
			message = exit.Message
			succeeded = true
		}
		if r := jobResultFromPod(&pods[i]); r != nil {
			s.Result = r
		}
	}
	s.Complete = succeeded || trueJobCondition(job, batchv1.JobComplete) != nil
	if s.Complete {
		s.Started = true
		s.Result = jobResultOrNil(message)
	} else if c := trueJobCondition(job, batchv1.JobFailed, batchv1.JobFailureTarget); c != nil {
		s.Failed = true
		s.FailedReason = c.Reason
		s.FailedMessage = c.Message
	}
	suspendedAfterSuccess := succeeded && trueJobCondition(job, batchv1.JobSuspended) != nil &&
		!slices.ContainsFunc(pods, isPodActive)
	s.Stopped = trueJobCondition(job, batchv1.JobComplete, batchv1.JobFailed) != nil || suspendedAfterSuccess
	return s
}

// diagnoseJobPods records in s why the Job's newest pod does not run, or why the next one is not created.
func diagnoseJobPods(ctx context.Context, live client.Reader, job *batchv1.Job, pods []corev1.Pod, s *backup.JobState) error {
	if s.Complete {
		return nil
	}
	if n := len(pods); n > 0 && jobResultFromPod(&pods[n-1]) == nil {
		s.PodProblemReason, s.PodProblem = ExplainPodNotRunning(&pods[n-1])
	}
	if s.PodProblemReason == v1alpha1.ReasonBackupPodUnschedulable {
		pvc, err := pvcWithoutStorageClass(ctx, live, &pods[len(pods)-1])
		if pvc != "" {
			s.PodProblemReason = v1alpha1.ReasonBackupStorageClassMissing
			s.PodProblem = fmt.Sprintf("PVC %s cannot be provisioned: it specifies no StorageClass, and there is no "+
				"default one; set a default StorageClass, or recreate the PVC with a class", pvc)
		}
		return err
	}
	if s.Failed || s.Terminating || slices.ContainsFunc(pods, isPodActive) {
		return nil
	}
	refusal, err := DiagnosePodRejection(ctx, live, job.Namespace, "Job", job.Name, "The pod of Job "+job.Name,
		func(string) bool { return true })
	if refusal != "" {
		s.PodProblemReason = v1alpha1.ReasonBackupPodForbidden
		s.PodProblem = refusal
	}
	return err
}

// trueJobCondition returns a condition of the Job that is true and has one of the given types, or nil.
func trueJobCondition(job *batchv1.Job, types ...batchv1.JobConditionType) *batchv1.JobCondition {
	for i, c := range job.Status.Conditions {
		if c.Status == corev1.ConditionTrue && slices.Contains(types, c.Type) {
			return &job.Status.Conditions[i]
		}
	}
	return nil
}

func isPodActive(p corev1.Pod) bool {
	return p.Status.Phase != corev1.PodSucceeded && p.Status.Phase != corev1.PodFailed
}

// mainContainerState returns the state of a pod's MetaStore container, which is empty until it is reported.
func mainContainerState(p *corev1.Pod) corev1.ContainerState {
	for _, s := range p.Status.ContainerStatuses {
		if s.Name == resources.MemberContainerName {
			return s.State
		}
	}
	return corev1.ContainerState{}
}

// jobResultFromPod returns the result in a pod's termination message, or nil.
func jobResultFromPod(p *corev1.Pod) *backup.JobResult {
	if exit := mainContainerState(p).Terminated; exit != nil {
		return jobResultOrNil(exit.Message)
	}
	return nil
}

// jobResultOrNil returns nil for a termination message that is not a result, such as that of a killed process.
func jobResultOrNil(message string) *backup.JobResult {
	if r, err := backup.ParseJobResult(message); err == nil {
		return r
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

// ExplainPodNotRunning explains why a pod's MetaStore container is not running. It returns empty strings if
// there is no problem.
func ExplainPodNotRunning(p *corev1.Pod) (reason, message string) {
	if c := PodCondition(p, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		return v1alpha1.ReasonBackupPodUnschedulable, fmt.Sprintf("Pod %s cannot be scheduled: %s", p.Name, c.Message)
	}
	switch s := mainContainerState(p); {
	case s.Waiting != nil && !slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, s.Waiting.Reason):
		return s.Waiting.Reason, fmt.Sprintf("Pod %s cannot start: %s", p.Name, s.Waiting.Message)
	case s.Terminated != nil && s.Terminated.ExitCode != 0:
		return v1alpha1.ReasonBackupPodFailed, fmt.Sprintf("Pod %s terminated with %s (exit code %d) and reported no result",
			p.Name, s.Terminated.Reason, s.Terminated.ExitCode)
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
