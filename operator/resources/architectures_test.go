package resources

import (
	"runtime"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestArchitecturesWithAnImage(t *testing.T) {
	pool := &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{NodeSelector: map[string]string{"pool": "a"}}}
	for _, c := range []struct {
		configured, has []string
		user            *v1alpha1.PodTemplateOverlay
		want            []string
	}{
		{nil, nil, nil, []string{runtime.GOARCH}},
		{nil, nil, pool, nil},
		{nil, []string{"arm64"}, pool, []string{"arm64"}},
		{[]string{"amd64", "arm64"}, []string{"arm64"}, pool, []string{"amd64", "arm64"}},
	} {
		if got := ResolveNodeArchitectures(c.configured, c.has, c.user); !slices.Equal(got, c.want) {
			t.Errorf("told %v, has %v, pods %v: got %v, want %v", c.configured, c.has, c.user, got, c.want)
		}
	}
}

// Jobs must be allowed on the same CPU architectures as the members, even for a cluster that was created
// before the operator restricted architectures.
func TestJobsUseTheMembersArchitectures(t *testing.T) {
	c := one()
	c.Status.ClusterID = "c1"
	if got := JobNodeArchitectures(c, []string{"amd64"}); len(got) > 0 {
		t.Errorf("Jobs need %v, the members nothing", got)
	}
	if got := JobNodeArchitectures(nil, nil); !slices.Equal(got, []string{runtime.GOARCH}) {
		t.Errorf("without a cluster, Jobs need %v", got)
	}
}

func requires(terms ...corev1.NodeSelectorTerm) *corev1.Affinity {
	return &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: terms},
	}}
}

func label(key string) corev1.NodeSelectorTerm {
	return corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: key, Operator: corev1.NodeSelectorOpExists}}}
}

func TestPodsRequireSupportedArchitectures(t *testing.T) {
	byName := corev1.NodeSelectorTerm{
		MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}},
	}
	for _, c := range []struct {
		name string
		user v1alpha1.PodSpecOverlay
		// want lists the label keys that each term requires.
		want [][]string
	}{
		{"no wish", v1alpha1.PodSpecOverlay{}, [][]string{{corev1.LabelArchStable}}},
		{"a label of nodes", v1alpha1.PodSpecOverlay{NodeSelector: map[string]string{"disk": "ssd"}}, [][]string{{corev1.LabelArchStable}}},
		{"no terms for nodes", v1alpha1.PodSpecOverlay{Affinity: &corev1.Affinity{}}, [][]string{{corev1.LabelArchStable}}},
		// A node has to match only one term, and an empty term matches no node.
		{
			"several terms", v1alpha1.PodSpecOverlay{Affinity: requires(label("disk"), byName, corev1.NodeSelectorTerm{})},
			[][]string{{"disk", corev1.LabelArchStable}, {corev1.LabelArchStable}, nil},
		},
		{"its own architecture", v1alpha1.PodSpecOverlay{NodeSelector: map[string]string{corev1.LabelArchStable: "arm64"}}, nil},
		{
			"its own architectures", v1alpha1.PodSpecOverlay{Affinity: requires(label(corev1.LabelArchStable))},
			[][]string{{corev1.LabelArchStable}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := one()
			cluster.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &c.user}
			b := builder(t, cluster).WithArchitectures([]string{"amd64"})
			jobs := RestoreJobBuilder{Builder: b, Restore: &v1alpha1.MetaStoreRestore{}}
			for purpose, got := range map[string]*corev1.Affinity{
				"the members":   b.StatefulSet(1).Spec.Template.Spec.Affinity,
				"the first Job": jobs.RestoreVolumeJob("fill", RestoreSource{}, RestoreVolumeOptions{}).Spec.Template.Spec.Affinity,
			} {
				if keys := requiredKeys(got); !slices.EqualFunc(keys, c.want, slices.Equal[[]string]) {
					t.Errorf("%s: nodes need %v, want %v", purpose, keys, c.want)
				}
			}
			if a := c.user.Affinity; a != nil && a.NodeAffinity != nil &&
				len(a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0].MatchExpressions) != 1 {
				t.Error("the spec itself was changed")
			}
		})
	}
}

func TestBackupsRequireSupportedArchitectures(t *testing.T) {
	b := &v1alpha1.MetaStoreBackup{Spec: v1alpha1.MetaStoreBackupSpec{BackupSettings: v1alpha1.BackupSettings{Destination: toVolume()}}}
	for _, job := range []*corev1.PodSpec{
		&NewBackupJob(b, full(), "image", OperatorAssignsUIDs, []string{"arm64"}, MemberConnection{}, 60).Spec.Template.Spec,
		&NewBackupDeletionJob(b, nil, "image", OperatorAssignsUIDs, []string{"arm64"}, false).Spec.Template.Spec,
	} {
		if keys := requiredKeys(job.Affinity); len(keys) != 1 || !slices.Equal(keys[0], []string{corev1.LabelArchStable}) {
			t.Errorf("%v: nodes need %v", job.Containers[0].Args, keys)
		}
	}
}

// requiredKeys returns the labels that a node needs, for each term of the affinity. A node has
// to match only one term.
func requiredKeys(a *corev1.Affinity) [][]string {
	if a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return nil
	}
	var out [][]string
	for _, term := range a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		var keys []string
		for _, e := range term.MatchExpressions {
			keys = append(keys, e.Key)
		}
		out = append(out, keys)
	}
	return out
}

func TestAStatefulSetNamesItsArchitectures(t *testing.T) {
	for _, a := range [][]string{nil, {"arm64"}, {"amd64", "arm64"}} {
		if got := ArchitecturesFromAnnotations(builder(t, one()).WithArchitectures(a).StatefulSet(1).Annotations); !slices.Equal(got, a) {
			t.Errorf("%v reads back as %v", a, got)
		}
	}
}
