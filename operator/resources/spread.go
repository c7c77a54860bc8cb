package resources

import (
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// memberAffinity returns the user's affinity, or else an anti-affinity that prefers nodes without another
// member. By default, neither affinity nor topology spread is a hard requirement: a member on a shared node
// is better than one that cannot be scheduled.
func (b Builder) memberAffinity(user *corev1.Affinity) *corev1.Affinity {
	if user != nil {
		return user
	}
	return &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{
			Weight:          100,
			PodAffinityTerm: corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: b.memberLabelSelector()},
		}},
	}}
}

// topologySpreadConstraints returns the user's topology spread constraints, or else the default ones. If
// spec.requiredSpread is set, it adds the hard constraint for that.
func (b Builder) topologySpreadConstraints(user *[]corev1.TopologySpreadConstraint, replicas int) []corev1.TopologySpreadConstraint {
	var out []corev1.TopologySpreadConstraint
	if user != nil {
		out = slices.Clone(*user)
	} else {
		for _, key := range []string{corev1.LabelHostname, corev1.LabelTopologyZone} {
			out = append(out, corev1.TopologySpreadConstraint{
				MaxSkew: 1, TopologyKey: key, WhenUnsatisfiable: corev1.ScheduleAnyway, LabelSelector: b.memberLabelSelector(),
			})
		}
	}
	if b.cluster.Spec.RequiredSpread == "" {
		return out
	}
	required := b.requiredSpreadConstraint(replicas)
	// The API server accepts only one constraint for each topologyKey and whenUnsatisfiable.
	out = slices.DeleteFunc(out, func(c corev1.TopologySpreadConstraint) bool {
		return c.TopologyKey == required.TopologyKey && c.WhenUnsatisfiable == required.WhenUnsatisfiable
	})
	return append(out, required)
}

// requiredSpreadConstraint returns a topology spread constraint that puts no more members on one node or zone
// than the cluster can lose without losing quorum. It sets a huge minDomains, which makes the scheduler treat
// maxSkew as an absolute limit per domain:
// https://kubernetes.io/docs/concepts/scheduling-eviction/topology-spread-constraints/
//
// Required anti-affinity cannot fit five members into three zones. A plain maxSkew of 1 can, but during a
// zone outage it keeps a recreated pod from returning to a zone that has another member, which may cost the
// quorum.
//
// The limit also counts members that a scale-down has yet to remove, so that they can be scheduled after a
// restart.
func (b Builder) requiredSpreadConstraint(replicas int) corev1.TopologySpreadConstraint {
	key := corev1.LabelHostname
	if b.cluster.Spec.RequiredSpread == v1alpha1.SpreadZones {
		key = corev1.LabelTopologyZone
	}
	members := max(b.cluster.Spec.Replicas, int32(replicas))
	return corev1.TopologySpreadConstraint{
		MaxSkew: max(1, members/2), MinDomains: new(int32(math.MaxInt32)),
		TopologyKey: key, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: b.memberLabelSelector(),
	}
}

func (b Builder) memberLabelSelector() *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: SelectorLabels(b.cluster.Name)}
}
