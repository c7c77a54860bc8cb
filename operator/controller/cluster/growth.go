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

// A volume grows in two steps: its driver enlarges the volume, and then the kubelet enlarges
// the file system. Most drivers do both while a pod uses the volume. The others answer with
// the code FailedPrecondition. For the file system, a new pod is enough. For the volume, the
// operator keeps the pod's object until the volume has grown.

const (
	// growthPatience is how long a driver may say nothing about a volume that is to grow.
	growthPatience = 10 * time.Minute
	// finalizerGrowth keeps the object of a pod that has ended.
	finalizerGrowth = "metastore.io/volume-grows"
	// annotationGaveUp at a claim is the size to which it did not grow, although no pod used it.
	annotationGaveUp = "metastore.io/gave-up-growth"
)

// growthFacts finds the pods that have to end so that their volumes can grow. Growing a volume
// without a pod may take minutes. So a member is stopped for this only if there are at least
// three voters, or if it cannot start because its volume is full.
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
		standsStill := p.Kept && p.Terminating && !p.NodeGone && !p.NodeDown // or else it may still use the volume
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

// growsAtRestart says that a file system waits for a new pod before it grows. This only holds
// for a pod that is older than the volume's growth, so no pod is restarted twice.
func growsAtRestart(c *corev1.PersistentVolumeClaim, podCreated, now time.Time, patience time.Duration) bool {
	pending, failed := claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending), claimCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	return pending != nil && podCreated.Before(pending.LastTransitionTime.Time) && now.Sub(pending.LastTransitionTime.Time) >= patience &&
		(failed == nil || refusedInUse(failed)) // the kubelet tries again after other errors
}

// growsUnused says that a volume waits until no pod uses it. While a member stands still for
// that, the driver's answer may be missing, since Kubernetes asks it again.
func growsUnused(c *corev1.PersistentVolumeClaim, standsStill bool) bool {
	failed := claimCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
	return claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending) == nil &&
		isTooSmall(c) &&
		(standsStill || failed != nil && refusedInUse(failed))
}

func isTooSmall(c *corev1.PersistentVolumeClaim) bool {
	return c.Status.Phase == corev1.ClaimBound && c.Status.Capacity.Storage().Cmp(*c.Spec.Resources.Requests.Storage()) < 0
}

// gaveUpGrowth says that a volume did not grow to its present request, although no pod used it.
func gaveUpGrowth(c *corev1.PersistentVolumeClaim) bool {
	return isTooSmall(c) && c.Annotations[annotationGaveUp] == c.Spec.Resources.Requests.Storage().String()
}

// growthProblem says why a volume does not grow; empty while nothing is wrong. Resizers before
// v1.13 do not note at the claim what the driver said.
func (o *observation) growthProblem(c *corev1.PersistentVolumeClaim, p plan.Pod) string {
	const advice = "; if its driver grows no volume in use, set spec.hibernated until this message is gone, " +
		"or move to another storage class (spec.storage.storageClassName)"
	pending := claimCondition(c, corev1.PersistentVolumeClaimFileSystemResizePending)
	if pending == nil && isTooSmall(c) {
		failed := claimCondition(c, corev1.PersistentVolumeClaimControllerResizeError)
		switch {
		case p.NeedsRestart == plan.ToGrowUnused:
			return ""
		case failed == nil && o.now.Before(writtenAt(c, o.now).Add(growthPatience)):
			return ""
		case failed == nil:
			return fmt.Sprintf("it has %s and not yet %s", c.Status.Capacity.Storage(), c.Spec.Resources.Requests.Storage()) + advice
		case refusedInUse(failed):
			return failed.Message + advice
		}
		return failed.Message
	}
	failed := claimCondition(c, corev1.PersistentVolumeClaimNodeResizeError)
	if failed == nil || pending != nil && refusedInUse(failed) && p.CreatedAt.Before(pending.LastTransitionTime.Time) {
		return "" // a new pod comes, see growsAtRestart
	}
	return failed.Message
}

// keepPod gives a pod the finalizer that keeps its object, or takes it away.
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

// releasePods releases the pods of a cluster that was deleted while a volume grew.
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

// refusedInUse tells whether a driver has refused to grow a volume because it is in use.
func refusedInUse(failed *corev1.PersistentVolumeClaimCondition) bool {
	return strings.Contains(failed.Message, codes.FailedPrecondition.String())
}
