package kube

import (
	"context"
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// annotationJobResult holds the termination message of a Job's successful command, which may be empty. It is
// set when the Job is suspended, because suspension deletes the pod.
const annotationJobResult = "metastore.io/result"

// JobRunner starts, tracks and deletes all Jobs of the operator.
//
// A Job's outcome is that of its MetaStore container. Kubernetes judges the whole pod instead: an injected
// sidecar that never exits keeps the Job active and its volumes attached, and one that fails makes Kubernetes
// repeat a command that has succeeded.
type JobRunner struct {
	Client client.Client
	// PodReader lists the pods of Jobs, and may be a cache. APIReader reads from the API server.
	PodReader, APIReader client.Reader
}

// Start creates a Job.
func (r JobRunner) Start(ctx context.Context, job *batchv1.Job) error {
	if err := colocateJobWithArchiver(ctx, r.APIReader, job); err != nil {
		return err
	}
	if err := r.Client.Create(ctx, job, client.FieldOwner(resources.FieldManager)); err != nil {
		return fmt.Errorf("create %s: %w", job.Name, err)
	}
	return nil
}

// Delete deletes a Job, which remains visible until its pods are gone.
func (r JobRunner) Delete(ctx context.Context, job *batchv1.Job) error {
	return DeleteIfUIDMatches(ctx, r.Client, job, client.PropagationPolicy(metav1.DeletePropagationForeground))
}

// Sync returns the state of a Job, or nil if job is nil. It also stops pods that outlive their command.
func (r JobRunner) Sync(ctx context.Context, job *batchv1.Job) (*backup.JobState, error) {
	if job == nil {
		return nil, nil
	}
	pods, err := listJobPods(ctx, r.PodReader, job)
	if err != nil {
		return nil, err
	}
	state := jobState(job, pods)
	finished := state.Complete || state.Failed
	if state.Result == nil && finished { // the cache may not have the result yet
		if pods, err = listJobPods(ctx, r.APIReader, job); err != nil {
			return nil, err
		}
		state = jobState(job, pods)
	}
	if err := diagnoseJobPods(ctx, r.APIReader, job, pods, state); err != nil {
		return nil, err
	}
	if state.Stopped || state.Terminating {
		return state, nil
	}
	err = r.stopLingeringPods(ctx, job, pods)
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
		// An admission policy may reject the patch forever, which must not hide the result or block timeouts.
		state.PodProblemReason = v1alpha1.ReasonActionFailed
		state.PodProblem = fmt.Sprintf("The command of Job %s has exited, but its pod cannot be stopped: %v", job.Name, err)
	} else if client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("stop the pod of Job %s: %w", job.Name, err)
	}
	return state, nil
}

// stopLingeringPods does what Kubernetes would do if the pods had no other containers. After a success, it
// suspends the Job, which deletes running pods and prevents retries. After a failure, it expires the pod,
// which keeps its logs and counts toward the Job's backoff limit.
func (r JobRunner) stopLingeringPods(ctx context.Context, job *batchv1.Job, pods []corev1.Pod) error {
	for i := range pods {
		pod := &pods[i]
		switch exit := mainContainerState(pod).Terminated; {
		case exit == nil || pod.Status.Phase == corev1.PodSucceeded:
		case exit.ExitCode == 0:
			if _, recorded := job.Annotations[annotationJobResult]; recorded && ptr.Deref(job.Spec.Suspend, false) {
				return nil
			}
			return PatchIfUIDMatches(ctx, r.Client, job, map[string]any{
				"metadata": map[string]any{"annotations": map[string]any{annotationJobResult: exit.Message}},
				"spec":     map[string]any{"suspend": true},
			})
		case isPodActive(*pod) && pod.DeletionTimestamp == nil && ptr.Deref(pod.Spec.ActiveDeadlineSeconds, 0) != 1:
			return PatchIfUIDMatches(ctx, r.Client, pod, map[string]any{"spec": map[string]any{"activeDeadlineSeconds": 1}})
		}
	}
	return nil
}
