package resources

import (
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// UIDPolicy determines who assigns the user and group IDs of pods if the spec sets none.
type UIDPolicy int

const (
	// OperatorAssignsUIDs means that the operator runs all pods with the same fixed user and group IDs.
	OperatorAssignsUIDs UIDPolicy = iota
	// PlatformAssignsUIDs means that the platform assigns IDs per namespace. OpenShift does this, and rejects
	// pods that request other IDs. It also assigns SELinux labels.
	PlatformAssignsUIDs
)

// WithUIDPolicy returns a copy of the builder that uses the given policy for user and group IDs. If a running
// pod already has the operator's default IDs, the policy is OperatorAssignsUIDs regardless, because the
// platform accepts those IDs and changing them would restart all members.
func (b Builder) WithUIDPolicy(uidPolicy UIDPolicy, running ...*corev1.Pod) Builder {
	b.uidPolicy = uidPolicy
	own := podSecurityContext(b.securityOverlay(), OperatorAssignsUIDs)
	if slices.ContainsFunc(running, func(p *corev1.Pod) bool { return sameUserAndGroupIDs(own, p.Spec.SecurityContext) }) {
		b.uidPolicy = OperatorAssignsUIDs
	}
	return b
}

func sameUserAndGroupIDs(a, b *corev1.PodSecurityContext) bool {
	ids := func(c *corev1.PodSecurityContext) []*int64 { return []*int64{c.RunAsUser, c.RunAsGroup, c.FSGroup} }
	return b != nil && reflect.DeepEqual(ids(a), ids(b))
}

func (b Builder) securityOverlay() *v1alpha1.PodSecurityOverlay {
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Spec != nil {
		return t.Spec.SecurityContext
	}
	return nil
}

// sharedSELinuxLabel returns the SELinux label for pods that use a volume concurrently. A starting pod
// relabels its volumes, and pods without an explicit label get random SELinux categories, so only the last
// pod to start could read the files. This label has no categories, so all pods can read them.
func sharedSELinuxLabel() *corev1.SELinuxOptions { return &corev1.SELinuxOptions{Level: "s0"} }
