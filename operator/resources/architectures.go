package resources

import (
	"runtime"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// annotationArchitectures is a StatefulSet annotation that lists the CPU architectures of the nodes that its
// pods may run on. It is absent if any architecture is allowed.
const annotationArchitectures = "metastore.io/architectures"

// ResolveNodeArchitectures returns the CPU architectures that the server image can run on. It returns the
// first of these that is set:
//   - configured, from the operator's flag;
//   - current, the architectures that the cluster already uses;
//   - the operator's own architecture. It comes last because it changes if the operator moves to another kind
//     of node.
//
// If the user's pod template selects nodes, the last fallback is skipped and any architecture is allowed.
func ResolveNodeArchitectures(configured, current []string, user *v1alpha1.PodTemplateOverlay) []string {
	switch {
	case len(configured) > 0:
		return configured
	case len(current) > 0:
		return current
	case selectsNodes(user):
		return nil
	}
	return []string{runtime.GOARCH}
}

// selectsNodes reports whether the user's pod template, which may be nil, has a node selector or node affinity.
func selectsNodes(user *v1alpha1.PodTemplateOverlay) bool {
	if user == nil || user.Spec == nil {
		return false
	}
	hasNodeAffinity := user.Spec.Affinity != nil && user.Spec.Affinity.NodeAffinity != nil
	return len(user.Spec.NodeSelector) > 0 || hasNodeAffinity
}

// JobNodeArchitectures returns the node architectures for a cluster's Jobs and archivers. An empty result
// allows any. Once a cluster has served clients, its Jobs use the same architectures as its members. c is nil
// if the cluster no longer exists.
func JobNodeArchitectures(c *v1alpha1.MetaStoreCluster, configured []string) []string {
	switch {
	case c == nil:
		return ResolveNodeArchitectures(configured, nil, nil)
	case c.Status.ClusterID != "":
		return c.Status.Architectures
	}
	return ResolveNodeArchitectures(configured, c.Status.Architectures, c.Spec.PodTemplate)
}

// ArchitecturesFromAnnotations returns the architectures that WithArchitectures has recorded on a
// StatefulSet.
func ArchitecturesFromAnnotations(annotations map[string]string) []string {
	if annotations[annotationArchitectures] == "" {
		return nil
	}
	return strings.Split(annotations[annotationArchitectures], ",")
}

// WithArchitectures returns a builder whose pods run only on nodes with these architectures. An empty list
// allows any node.
func (b Builder) WithArchitectures(architectures []string) Builder {
	b.nodeArchitectures = architectures
	return b
}

// withArchitectureAffinity adds a required node affinity for the architectures. If the user already selects nodes
// by architecture, the affinity is unchanged, because the user may run a different image.
func withArchitectureAffinity(architectures []string, user v1alpha1.PodSpecOverlay, affinity *corev1.Affinity) *corev1.Affinity {
	if len(architectures) == 0 || hasArchitectureSelector(user) {
		return affinity
	}
	out := &corev1.Affinity{}
	if affinity != nil {
		out = affinity.DeepCopy()
	}
	if out.NodeAffinity == nil {
		out.NodeAffinity = &corev1.NodeAffinity{}
	}
	rule := corev1.NodeSelectorRequirement{Key: corev1.LabelArchStable, Operator: corev1.NodeSelectorOpIn, Values: architectures}
	required := out.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if required == nil {
		out.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{rule}}},
		}
		return out
	}
	// Node selector terms are ORed, so each term needs the architecture requirement. Empty terms are skipped:
	// they match no node, and adding the requirement would make them match many.
	for i := range required.NodeSelectorTerms {
		if t := &required.NodeSelectorTerms[i]; len(t.MatchExpressions)+len(t.MatchFields) > 0 {
			t.MatchExpressions = append(t.MatchExpressions, rule)
		}
	}
	return out
}

// hasArchitectureSelector reports whether the user selects nodes by their architecture.
func hasArchitectureSelector(user v1alpha1.PodSpecOverlay) bool {
	if _, ok := user.NodeSelector[corev1.LabelArchStable]; ok {
		return true
	}
	if user.Affinity == nil || user.Affinity.NodeAffinity == nil ||
		user.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return false
	}
	return slices.ContainsFunc(user.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms,
		func(t corev1.NodeSelectorTerm) bool {
			return slices.ContainsFunc(t.MatchExpressions, func(r corev1.NodeSelectorRequirement) bool {
				return r.Key == corev1.LabelArchStable
			})
		})
}
