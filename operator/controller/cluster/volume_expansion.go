package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Volume expansion has two steps: the CSI driver expands the volume, and then the kubelet resizes the file
// system. Most drivers support both while a pod uses the volume. The others return FailedPrecondition. If the
// file system resize is refused, restarting the pod is enough. If the volume expansion is refused, the
// operator holds the terminated pod with a finalizer until the volume has been expanded.

const (
	// expansionProgressTimeout is how long a requested volume expansion may go without any report from the
	// CSI driver before it is considered stuck.
	expansionProgressTimeout = 10 * time.Minute
	// finalizerOfflineExpansion keeps a terminated pod from being removed, so that the StatefulSet does not
	// recreate it while its volume is expanded offline.
	finalizerOfflineExpansion = "metastore.io/volume-grows"
	// annotationExpansionFailed records on a PVC the requested size for which offline expansion timed out.
	annotationExpansionFailed = "metastore.io/gave-up-growth"
)

// fillVolumeExpansionState finds the pods that must be restarted for their volumes to be expanded. An offline
// expansion stops a member for minutes. It is therefore allowed only if a cluster of at least three voters
// keeps its quorum, or if the member is already down because its volume is full.
func (o *observedCluster) fillVolumeExpansionState(timeout time.Duration) {
	w := &o.plannerState
	anyFailed := false
	for _, pvc := range o.pvcsByOrdinal {
		anyFailed = anyFailed || offlineExpansionFailed(pvc)
	}
	toleratesDowntime := min(o.voterCount(), w.Spec.Replicas) > 2 && !w.Spec.UsesOnDeleteStrategy
	for ordinal, pvc := range o.pvcsByOrdinal {
		p, ok := w.PodsByOrdinal[ordinal]
		v := w.VolumesByOrdinal[ordinal]
		changesClass := v.StorageClassDiffers && w.StorageClassError == ""
		shrinks := v.TooLarge && w.ShrinkError == ""
		willBeReplaced := changesClass || shrinks
		// A pod on a lost node does not count as stopped, because it may still be using the volume.
		stoppedForExpansion := p.HasExpansionFinalizer && p.Terminating && !p.NodeDeleted && !p.NodeUnreachable
		mayStop := p.Ready && toleratesDowntime
		downtimeAccepted := stoppedForExpansion || mayStop
		worthExpanding := !willBeReplaced && downtimeAccepted
		shouldExpand := p.ExitCode == plan.ExitCodeVolumeFull || worthExpanding
		switch {
		case ok && needsRestartToResize(pvc, p.CreatedAt, o.now, timeout):
			p.PendingRestartReason = plan.RestartForFileSystemResize
		case ok && !anyFailed && needsOfflineExpansion(pvc, stoppedForExpansion) && !v.Terminating && shouldExpand:
			p.PendingRestartReason = plan.RestartForOfflineExpansion
		}
		v.ExpansionStuck = o.volumeExpansionProblem(pvc, p) != ""
		w.VolumesByOrdinal[ordinal] = v
		if ok {
			w.PodsByOrdinal[ordinal] = p
		}
	}
}

// needsRestartToResize reports whether a volume was expanded but its file system will be resized only when
// the pod is recreated. It is true only for a pod created before the expansion, so that no pod is restarted
// twice.
func needsRestartToResize(c *corev1.PersistentVolumeClaim, podCreated, now time.Time, timeout time.Duration) bool {
	pending := pvcCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending)
	if pending == nil {
		return false
	}
	pendingSince := pending.LastTransitionTime.Time
	failed := pvcCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	// Restarting the pod helps only if the resize failed because the volume was in use. The kubelet
	// retries after other errors by itself.
	restartHelps := failed == nil || isVolumeInUseError(failed)
	return podCreated.Before(pendingSince) && now.Sub(pendingSince) >= timeout && restartHelps
}

// needsOfflineExpansion reports whether a volume can be expanded only while no pod uses it. The CSI driver
// signals this with an error on the PVC. Kubernetes may clear that error while it retries, so the error is
// not checked once the member has been stopped for the expansion.
func needsOfflineExpansion(c *corev1.PersistentVolumeClaim, stoppedForExpansion bool) bool {
	if pvcCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending) != nil || !capacityBelowRequest(c) {
		return false
	}
	failed := pvcCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
	failedWhileInUse := failed != nil && isVolumeInUseError(failed)
	return stoppedForExpansion || failedWhileInUse
}

func capacityBelowRequest(c *corev1.PersistentVolumeClaim) bool {
	return c.Status.Phase == corev1.ClaimBound && c.Status.Capacity.Storage().Cmp(*c.Spec.Resources.Requests.Storage()) < 0
}

// offlineExpansionFailed reports whether offline expansion to the PVC's current request has timed out.
func offlineExpansionFailed(c *corev1.PersistentVolumeClaim) bool {
	return capacityBelowRequest(c) && c.Annotations[annotationExpansionFailed] == c.Spec.Resources.Requests.Storage().String()
}

// volumeExpansionProblem explains why a volume is not being expanded, or returns "" if nothing is wrong. An
// expansion without progress counts as a problem even if the PVC shows no error, because external-resizer
// before v1.13 does not record the CSI driver's error there.
func (o *observedCluster) volumeExpansionProblem(c *corev1.PersistentVolumeClaim, p plan.Pod) string {
	const advice = "; if its driver does not support online expansion, set spec.hibernated until this message disappears, or " +
		"migrate to another storage class (spec.storage.storageClassName)"
	pending := pvcCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending)
	if pending == nil && capacityBelowRequest(c) {
		failed := pvcCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
		switch {
		case p.PendingRestartReason == plan.RestartForOfflineExpansion:
			return ""
		case failed == nil && o.now.Before(lastAppliedAt(c, o.now).Add(expansionProgressTimeout)):
			return ""
		case failed == nil:
			return fmt.Sprintf("its capacity is still %s instead of %s", c.Status.Capacity.Storage(),
				c.Spec.Resources.Requests.Storage()) + advice
		case isVolumeInUseError(failed):
			return failed.Message + advice
		}
		return failed.Message
	}
	failed := pvcCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	if failed == nil {
		return ""
	}
	if pending != nil && isVolumeInUseError(failed) && p.CreatedAt.Before(pending.LastTransitionTime.Time) {
		return "" // an upcoming pod restart will fix the file system resize
	}
	return failed.Message
}

// setPodFinalizer adds or removes the finalizer that keeps a terminated pod from being recreated while its
// volume is expanded offline.
func (r *Reconciler) setPodFinalizer(ctx context.Context, pod *corev1.Pod, on bool) error {
	if pod == nil {
		return kube.ErrStaleObservation
	}
	err := kube.PatchIfUIDMatches(ctx, r.Client, pod, finalizerPatch(pod, finalizerOfflineExpansion, on))
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("patch pod %s: %w", pod.Name, kube.ErrStaleObservation)
	}
	return err
}

// removePodFinalizers removes the offline-expansion finalizer from the pods of a cluster that was deleted
// while a volume was being expanded.
func (r *Reconciler) removePodFinalizers(ctx context.Context, cluster client.ObjectKey) error {
	list := &corev1.PodList{}
	if err := r.Client.List(ctx, list, memberpvc.ListOptions(cluster)...); err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	for i := range list.Items {
		if pod := &list.Items[i]; slices.Contains(pod.Finalizers, finalizerOfflineExpansion) {
			if err := r.setPodFinalizer(ctx, pod, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func pvcCondition(c *corev1.PersistentVolumeClaim, t corev1.PersistentVolumeClaimConditionType) *corev1.PersistentVolumeClaimCondition {
	i := slices.IndexFunc(c.Status.Conditions, func(r corev1.PersistentVolumeClaimCondition) bool {
		return r.Type == t && r.Status == corev1.ConditionTrue
	})
	if i < 0 {
		return nil
	}
	return &c.Status.Conditions[i]
}

// isVolumeInUseError reports whether the driver refused to expand a volume because it is in use.
func isVolumeInUseError(failed *corev1.PersistentVolumeClaimCondition) bool {
	return strings.Contains(failed.Message, codes.FailedPrecondition.String())
}
