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
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Volume expansion has two steps: the CSI driver expands the volume, and then the kubelet resizes the file
// system. Most drivers support both while a pod uses the volume. The others return FailedPrecondition. If the
// file system resize is refused, restarting the pod is enough. If the volume expansion is refused, the
// operator holds the terminated pod with a finalizer until the volume has been expanded.

const (
	// expansionSilenceTimeout is how long a requested expansion may go without any report from the driver.
	growthPatience = 10 * time.Minute
	// finalizerExpansion holds a terminated pod during offline expansion.
	finalizerGrowth = "metastore.io/volume-grows"
	// annotationExpansionFailed records on a PVC the requested size for which offline expansion timed out.
	annotationGaveUp = "metastore.io/gave-up-growth"
)

// fillExpansionState finds the pods that must be restarted for their volumes to be expanded. Offline
// expansion may take minutes, so a member is stopped for it only if there are at least three voters, or if
// the member cannot start anyway because its volume is full.
func (o *observation) growthFacts(patience time.Duration) {
	w := &o.world
	gaveUp := false
	for _, claim := range o.claims {
		gaveUp = gaveUp || gaveUpGrowth(claim)
	}
	othersServe := min(o.voters(), w.Spec.Replicas) > 2 && !w.Spec.OnDelete
	for ordinal, claim := range o.claims {
		p, ok := w.Pods[ordinal]
		v := w.Volumes[ordinal]
		willBeReplaced := v.OtherClass && w.ClassMissing == ""
		standsStill := p.Kept && p.Terminating && !p.NodeGone && !p.NodeDown // a pod on a lost node may still be using the volume
		switch {
		case ok && growsAtRestart(claim, p.CreatedAt, o.now, patience):
			p.NeedsRestart = plan.ToGrow
		case ok && !gaveUp && growsUnused(claim, standsStill) &&
			!v.Terminating && (p.ExitCode == plan.ExitVolumeFull || !willBeReplaced && (standsStill || p.Ready && othersServe)):
			p.NeedsRestart = plan.ToGrowUnused
		}
		v.Stuck = o.growthProblem(claim, p) != ""
		w.Volumes[ordinal] = v
		if ok {
			w.Pods[ordinal] = p
		}
	}
}

// needsRestartToResize reports whether a file system resize is waiting for a new pod. It is true only for a
// pod created before the volume was expanded, so that no pod is restarted twice.
func growsAtRestart(c *corev1.PersistentVolumeClaim, podCreated, now time.Time, patience time.Duration) bool {
	pending, failed := claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending), claimCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	return pending != nil && podCreated.Before(pending.LastTransitionTime.Time) && now.Sub(pending.LastTransitionTime.Time) >= patience &&
		(failed == nil || refusedInUse(failed)) // the kubelet retries after other errors
}

// needsOfflineExpansion reports whether a volume can be expanded only while no pod uses it. While the member
// is stopped for that, the driver's error may be missing from the PVC, because Kubernetes is retrying.
func growsUnused(c *corev1.PersistentVolumeClaim, standsStill bool) bool {
	failed := claimCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
	return claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending) == nil &&
		isTooSmall(c) &&
		(standsStill || failed != nil && refusedInUse(failed))
}

func isTooSmall(c *corev1.PersistentVolumeClaim) bool {
	return c.Status.Phase == corev1.ClaimBound && c.Status.Capacity.Storage().Cmp(*c.Spec.Resources.Requests.Storage()) < 0
}

// offlineExpansionFailed reports whether offline expansion to the PVC's current request has timed out.
func gaveUpGrowth(c *corev1.PersistentVolumeClaim) bool {
	return isTooSmall(c) && c.Annotations[annotationGaveUp] == c.Spec.Resources.Requests.Storage().String()
}

// expansionProblem explains why a volume is not being expanded, or returns "" if nothing is wrong. Versions
// of external-resizer before v1.13 do not record the driver's error on the PVC.
func (o *observation) growthProblem(c *corev1.PersistentVolumeClaim, p plan.Pod) string {
	const advice = "; if its driver does not support online expansion, set spec.hibernated until this message disappears, or " +
		"migrate to another storage class (spec.storage.storageClassName)"
	pending := claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending)
	if pending == nil && isTooSmall(c) {
		failed := claimCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
		switch {
		case p.NeedsRestart == plan.ToGrowUnused:
			return ""
		case failed == nil && o.now.Before(writtenAt(c, o.now).Add(growthPatience)):
			return ""
		case failed == nil:
			return fmt.Sprintf("its capacity is still %s instead of %s", c.Status.Capacity.Storage(), c.Spec.Resources.Requests.Storage()) + advice
		case refusedInUse(failed):
			return failed.Message + advice
		}
		return failed.Message
	}
	failed := claimCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	if failed == nil || pending != nil && refusedInUse(failed) && p.CreatedAt.Before(pending.LastTransitionTime.Time) {
		return "" // the pod will be restarted; see needsRestartToResize
	}
	return failed.Message
}

// setPodFinalizer adds or removes the finalizer that holds a pod during offline expansion.
func (r *Reconciler) keepPod(ctx context.Context, pod *corev1.Pod, on bool) error {
	if pod == nil {
		return kube.ErrOutdated
	}
	err := kube.PatchObserved(ctx, r.Client, pod, finalizerPatch(pod, finalizerGrowth, on))
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("patch pod %s: %w", pod.Name, kube.ErrOutdated)
	}
	return err
}

// releasePods removes the finalizer from the pods of a cluster that was deleted during offline expansion.
func (r *Reconciler) releasePods(ctx context.Context, cluster client.ObjectKey) error {
	list := &corev1.PodList{}
	if err := r.Client.List(ctx, list, ofMembers(cluster)...); err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	for i := range list.Items {
		if pod := &list.Items[i]; slices.Contains(pod.Finalizers, finalizerGrowth) {
			if err := r.keepPod(ctx, pod, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func claimCondition(c *corev1.PersistentVolumeClaim, t corev1.PersistentVolumeClaimConditionType) *corev1.PersistentVolumeClaimCondition {
	i := slices.IndexFunc(c.Status.Conditions, func(r corev1.PersistentVolumeClaimCondition) bool {
		return r.Type == t && r.Status == corev1.ConditionTrue
	})
	if i < 0 {
		return nil
	}
	return &c.Status.Conditions[i]
}

// rejectedAsInUse reports whether the driver refused to expand a volume because it is in use.
func refusedInUse(failed *corev1.PersistentVolumeClaimCondition) bool {
	return strings.Contains(failed.Message, codes.FailedPrecondition.String())
}
