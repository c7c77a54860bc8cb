package cluster

import (
	"strings"

	"metastore.io/metastore/operator/resources"
)

// currentArchitectures returns the node architectures that the StatefulSet allows, or that the previous one
// allowed if none exists. An empty result means any architecture.
func (o *observedCluster) currentArchitectures() []string {
	if o.statefulSet != nil {
		return resources.ArchitecturesFromAnnotations(o.statefulSet.Annotations)
	}
	return o.cluster.Status.Architectures
}

// desiredArchitectures returns the architectures for the next version of the StatefulSet. They are part of
// the pod template, so a bootstrapped cluster changes them only together with its image, when the pods
// restart anyway. A cluster without an architecture constraint gets one only if the operator's flag lists
// architectures. Otherwise, rolling back to an older operator would remove the constraint and restart the
// pods again.
func (r *Reconciler) desiredArchitectures(o *observedCluster) []string {
	if !o.plannerState.Bootstrapped {
		return resources.ResolveNodeArchitectures(r.ImageArchitectures, o.currentArchitectures(), o.cluster.Spec.PodTemplate)
	}
	// Volumes of a previous cluster may be bound to nodes of any architecture. The flag lists the
	// architectures of the operator's default server image.
	isNew := o.statefulSet == nil && o.currentImage() == ""
	if len(r.ImageArchitectures) > 0 && (isNew || o.cluster.Spec.Image == "" && o.switchesToImage(resources.MemberImage(&o.cluster.Spec, r.defaultImage(o)))) {
		return r.ImageArchitectures
	}
	return o.currentArchitectures()
}

// reportedArchitectures returns the current architectures, or the next ones if no StatefulSet exists. A
// restore may provision the first member's volume before the StatefulSet exists, and it must do so on a node
// that the member can run on.
func (r *Reconciler) reportedArchitectures(o *observedCluster) []string {
	if o.statefulSet == nil {
		return r.desiredArchitectures(o)
	}
	return o.currentArchitectures()
}

// switchesToImage reports whether the StatefulSet is about to change from a different image to image.
func (o *observedCluster) switchesToImage(image string) bool {
	if o.statefulSet == nil || o.mustKeepPreviousImage() {
		return false // the pods of the previous StatefulSet may still be running
	}
	_, previous, recorded := strings.Cut(o.statefulSet.Annotations[annotationImage], " ")
	return recorded && previous != image
}
