package cluster

import (
	"strings"

	"metastore.io/metastore/operator/resources"
)

// currentArchitectures returns the CPU architectures of the nodes on which the StatefulSet may schedule
// members. If the StatefulSet does not exist, it returns those recorded in the cluster's status. An empty
// result means any architecture.
func (o *observedCluster) currentArchitectures() []string {
	if o.statefulSet != nil {
		return resources.ArchitecturesFromAnnotations(o.statefulSet.Annotations)
	}
	return o.cluster.Status.Architectures
}

// desiredArchitectures returns the CPU architectures of the nodes on which members may run. Changing the list
// restarts the pods, so a running cluster changes it only together with its image.
//
// An existing cluster that runs on any architecture is restricted only if the operator's --architectures flag
// is set. An automatic restriction would be removed by a rollback to an older operator, which would restart
// the pods again.
func (r *Reconciler) desiredArchitectures(o *observedCluster) []string {
	if !o.plannerState.Bootstrapped {
		return resources.ResolveNodeArchitectures(r.ImageArchitectures, o.currentArchitectures(), o.cluster.Spec.PodTemplate)
	}
	// A bootstrapped cluster adopts the operator's --architectures flag in two cases: when it was just
	// recreated on retained volumes, and when it switches to a new image while spec.image is unset. The flag
	// does not describe custom images. Without the flag, a recreated cluster has no constraint, because its
	// volumes may be bound to nodes of any architecture.
	if len(r.ImageArchitectures) == 0 {
		return o.currentArchitectures()
	}
	if isNew := o.statefulSet == nil && o.currentImage() == ""; isNew {
		return r.ImageArchitectures
	}
	if o.cluster.Spec.Image == "" && o.isSwitchingToImage(resources.MemberImage(&o.cluster.Spec, r.defaultImage(o))) {
		return r.ImageArchitectures
	}
	return o.currentArchitectures()
}

// architecturesForStatus returns status.architectures: the CPU architectures that the StatefulSet allows, or
// will allow once it is created. A restore may provision the first member's volume before the StatefulSet
// exists, and needs this list to choose a node that the member can run on.
func (r *Reconciler) architecturesForStatus(o *observedCluster) []string {
	if o.statefulSet == nil {
		return r.desiredArchitectures(o)
	}
	return o.currentArchitectures()
}

// isSwitchingToImage reports whether the StatefulSet is about to change from a different image to image.
func (o *observedCluster) isSwitchingToImage(image string) bool {
	if o.statefulSet == nil || o.mustKeepPreviousImage() {
		// The image does not change while the StatefulSet is being recreated, or while a pre-update backup is
		// pending.
		return false
	}
	_, previous, recorded := strings.Cut(o.statefulSet.Annotations[annotationImage], " ")
	return recorded && previous != image
}
