package resources

import (
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestRequiredSpreadLimitsEachDomainToAMinority(t *testing.T) {
	for _, c := range []struct {
		name             string
		wanted, replicas int
		limit            int32
	}{
		{"one member has the template of three", 1, 1, 1},
		{"three members", 3, 3, 1},
		{"five members fit into three zones", 5, 5, 2},
		{"seven members fit into three zones", 7, 7, 3},
		{"the template is final at the first start", 5, 1, 2},
		{"members that are about to leave still fit", 3, 4, 2},
	} {
		for spread, key := range map[v1alpha1.Spread]string{
			v1alpha1.SpreadNodes: corev1.LabelHostname, v1alpha1.SpreadZones: corev1.LabelTopologyZone,
		} {
			cluster := one()
			cluster.Spec.Replicas, cluster.Spec.RequiredSpread = int32(c.wanted), spread
			all := builder(t, cluster).StatefulSet(c.replicas).Spec.Template.Spec.TopologySpreadConstraints
			if len(all) != 3 {
				t.Fatalf("%s: want the two defaults and the required constraint, got %+v", c.name, all)
			}
			if got := all[2]; got.MaxSkew != c.limit || got.TopologyKey != key ||
				got.WhenUnsatisfiable != corev1.DoNotSchedule || *got.MinDomains < 1e6 {
				t.Errorf("%s, %s: got %+v", c.name, spread, got)
			}
		}
	}
}

func TestRequiredSpreadAddsToTheUsersRules(t *testing.T) {
	rack := corev1.TopologySpreadConstraint{MaxSkew: 1, TopologyKey: "rack", WhenUnsatisfiable: corev1.DoNotSchedule}
	zone := corev1.TopologySpreadConstraint{MaxSkew: 9, TopologyKey: corev1.LabelTopologyZone, WhenUnsatisfiable: corev1.DoNotSchedule}
	c := full()
	c.Spec.PodTemplate.Spec.TopologySpreadConstraints = &[]corev1.TopologySpreadConstraint{zone, rack}
	affinity := builder(t, c).StatefulSet(1).Spec.Template.Spec.Affinity
	c.Spec.RequiredSpread = v1alpha1.SpreadZones
	before, b := c.DeepCopy(), builder(t, c)

	pod := b.StatefulSet(1).Spec.Template.Spec
	if want := []corev1.TopologySpreadConstraint{
		rack, b.requiredSpreadConstraint(1),
	}; !reflect.DeepEqual(pod.TopologySpreadConstraints, want) {
		t.Errorf("got %+v, want %+v", pod.TopologySpreadConstraints, want)
	}
	if !reflect.DeepEqual(pod.Affinity, affinity) || !reflect.DeepEqual(c.Spec.PodTemplate, before.Spec.PodTemplate) {
		t.Error("the user's affinity or spec was changed")
	}
}
