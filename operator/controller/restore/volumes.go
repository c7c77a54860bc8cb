package restore

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/storage/volume"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
)

// checkVolumesMountableOnSameNode checks, before the members are stopped, that some node can mount both the volume with
// the backup and the first member's volume. The restore Job needs both, but they may be local disks of
// different nodes. A namespace-scoped operator cannot read PersistentVolumes and nodes, and skips the check.
func (r *Reconciler) checkVolumesMountableOnSameNode(ctx context.Context, o *observedRestore, source *corev1.PersistentVolumeClaim) error {
	if o.firstMemberPVC == nil || o.plannerState.ProgressMarker != nil || o.plannerState.Finished {
		return nil
	}
	from, err := kube.GetBoundVolume(ctx, r.APIReader, source)
	if err != nil {
		return err
	}
	to, err := kube.GetBoundVolume(ctx, r.APIReader, o.firstMemberPVC)
	if err != nil || !hasNodeAffinity(from) || !hasNodeAffinity(to) {
		return err
	}
	nodes, known, err := kube.ListNodeMetadata(ctx, r.APIReader, memberNodeSelector(o.cluster))
	both := func(n metav1.PartialObjectMetadata) bool {
		return volume.CheckNodeAffinity(from, n.Labels) == nil && volume.CheckNodeAffinity(to, n.Labels) == nil
	}
	if err != nil || !known || slices.ContainsFunc(nodes, both) {
		return err
	}
	o.plannerState.MissingObject = &restore.Failure{Reason: v1alpha1.ReasonRestoreVolumeNodeConflict, Message: fmt.Sprintf(
		"No node can mount both the source PVC %s and the first member's PVC %s; copy the backup to a volume that the first "+
			"member's node can mount, or to a bucket", source.Name, o.firstMemberPVC.Name)}
	return nil
}

// hasNodeAffinity reports whether only some nodes can mount a volume.
func hasNodeAffinity(pv *corev1.PersistentVolume) bool {
	return pv != nil && pv.Spec.NodeAffinity != nil
}

// memberNodeSelector selects the nodes on which a cluster's pods may run.
func memberNodeSelector(c *v1alpha1.MetaStoreCluster) labels.Selector {
	if c == nil || c.Spec.PodTemplate == nil || c.Spec.PodTemplate.Spec == nil {
		return labels.Everything()
	}
	return labels.SelectorFromSet(c.Spec.PodTemplate.Spec.NodeSelector)
}
