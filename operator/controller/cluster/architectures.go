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

// desiredArchitectures returns the CPU architectures that the StatefulSet should allow for its nodes.
// Changing them changes the pod template, so a bootstrapped cluster changes them only together with its
// image, when the pods restart anyway.
//
// A cluster without an architecture constraint gets one only if the operator's --architectures flag is set.
// Otherwise, rolling back to an older operator would remove the constraint and restart the pods again.
func (r *Reconciler) desiredArchitectures(o *observedCluster) []string {
	if !o.plannerState.Bootstrapped {
		return resources.ResolveNodeArchitectures(r.ImageArchitectures, o.currentArchitectures(), o.cluster.Spec.PodTemplate)
	}
	// A cluster that was recreated on retained volumes is constrained only by an explicit --architectures
	// flag, because its volumes may be bound to nodes of any architecture. The flag describes only the
	// operator's default image, so an existing cluster adopts the flag's value only when it switches to a new
	// image while spec.image is unset.
	isNew := o.statefulSet == nil && o.currentImage() == ""
	if len(r.ImageArchitectures) > 0 && (isNew || o.cluster.Spec.Image == "" && o.switchesToImage(resources.MemberImage(&o.cluster.Spec, r.defaultImage(o)))) {
		return r.ImageArchitectures
	}
	return o.currentArchitectures()
}

// reportedArchitectures returns status.architectures: the CPU architectures that the StatefulSet allows, or
// will allow once it is created. A restore may provision the first member's volume before the StatefulSet
// exists, and needs this list to choose a node that the member can run on.
func (r *Reconciler) reportedArchitectures(o *observedCluster) []string {
	if o.statefulSet == nil {
		return r.desiredArchitectures(o)
	}
	return o.currentArchitectures()
}

// switchesToImage reports whether the StatefulSet is about to change from a different image to image.
func (o *observedCluster) switchesToImage(image string) bool {
	if o.statefulSet == nil || o.mustKeepPreviousImage() {
		// A recreated StatefulSet adopts the running pods, so it keeps their image, as does one that awaits a
		// pre-update backup.
		return false
	}
	_, previous, recorded := strings.Cut(o.statefulSet.Annotations[annotationImage], " ")
	return recorded && previous != image
}
