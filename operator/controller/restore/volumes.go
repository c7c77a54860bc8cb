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

// checkSharedNode checks, before members stop, that a node can reach both the source volume
// and the first member's volume. They may be local disks of two machines. If the operator may
// access only its namespace, it cannot read volumes and nodes, and the check passes.
func (r *Reconciler) checkSharedNode(ctx context.Context, o *observation, source *corev1.PersistentVolumeClaim) error {
	if o.claim == nil || o.world.Mark != nil || o.world.Finished {
		return nil
	}
	from, err := kube.VolumeOf(ctx, r.Live, source)
	if err != nil {
		return err
	}
	to, err := kube.VolumeOf(ctx, r.Live, o.claim)
	if err != nil || !local(from) || !local(to) {
		return err
	}
	nodes, known, err := kube.Nodes(ctx, r.Live, nodesFor(o.cluster))
	both := func(n metav1.PartialObjectMetadata) bool {
		return volume.CheckNodeAffinity(from, n.Labels) == nil && volume.CheckNodeAffinity(to, n.Labels) == nil
	}
	if err != nil || !known || slices.ContainsFunc(nodes, both) {
		return err
	}
	o.world.Missing = &restore.Failure{Reason: "VolumesApart", Message: fmt.Sprintf(
		"no node reaches both the volume of claim %s, which is read, and that of claim %s, which is filled; "+
			"copy what is to be restored to a volume that the first member's node reaches, or into a bucket", source.Name, o.claim.Name)}
	return nil
}

// local says that some nodes cannot reach a volume.
func local(pv *corev1.PersistentVolume) bool { return pv != nil && pv.Spec.NodeAffinity != nil }

// nodesFor selects the nodes on which pods of a cluster may run.
func nodesFor(c *v1alpha1.MetaStoreCluster) labels.Selector {
	if c == nil || c.Spec.PodTemplate == nil || c.Spec.PodTemplate.Spec == nil {
		return labels.Everything()
	}
	return labels.SelectorFromSet(c.Spec.PodTemplate.Spec.NodeSelector)
}
