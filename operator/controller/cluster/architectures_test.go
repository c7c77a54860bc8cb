package cluster

import (
	"runtime"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func TestArchitecturesOfMembers(t *testing.T) {
	const image = "registry.test/metastore:1"
	both, own := []string{"amd64", "arm64"}, []string{runtime.GOARCH}
	set := func(image string, architectures ...string) *appsv1.StatefulSet {
		c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "x"}}
		s := resources.NewBuilder(c, image, v1alpha1.EffectiveTuning{}).WithArchitectures(architectures).StatefulSet(1)
		s.Annotations = setImageAnnotation(s.Annotations, "1 "+image)
		return s
	}
	for _, c := range []struct {
		name   string
		set    *appsv1.StatefulSet
		status v1alpha1.MetaStoreClusterStatus
		served bool
		own    bool // own is true if the spec sets the image
		told   []string
		want   []string
	}{
		{name: "a new cluster", want: own},
		{name: "a new cluster, told", told: both, want: both},
		{name: "a new cluster on old volumes", served: true},
		{name: "a new cluster on old volumes, told", served: true, told: both, want: both},
		{name: "no member has run yet", set: set(image, "amd64"), told: both, want: both},
		// Changing the allowed architectures would restart the members.
		{name: "a StatefulSet from before", set: set(image), served: true},
		{name: "a StatefulSet from before, told", set: set(image), served: true, told: both},
		{name: "other ones are told", set: set(image, "arm64"), served: true, told: both, want: []string{"arm64"}},
		{
			name: "the StatefulSet is made again", status: v1alpha1.MetaStoreClusterStatus{Image: image, Architectures: []string{"arm64"}},
			served: true, told: both, want: []string{"arm64"},
		},
		{name: "the StatefulSet from before is made again", status: v1alpha1.MetaStoreClusterStatus{Image: image}, served: true},
		// The members restart for the new image anyway, so the architectures may change with it.
		{name: "another image", set: set("registry.test/metastore:0", "arm64"), served: true, want: []string{"arm64"}},
		{name: "another image, told", set: set("registry.test/metastore:0"), served: true, told: both, want: both},
		{name: "another image of the user's, told", set: set("registry.test/metastore:0"), served: true, told: both, own: true},
	} {
		o := &observedCluster{statefulSet: c.set, cluster: &v1alpha1.MetaStoreCluster{Status: c.status}}
		o.plannerState.Bootstrapped = c.served
		r := &Reconciler{DefaultServerImage: image, ImageArchitectures: c.told}
		o.cluster.Spec.Version = "1"
		if c.own {
			o.cluster.Spec.Image = image
		}
		if got := r.desiredArchitectures(o); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
