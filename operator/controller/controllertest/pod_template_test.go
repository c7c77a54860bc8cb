package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A mistake in a sidecar", func() {
	It("takes down one member, is reported, and can be corrected", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{MinReadySeconds: ptr.To[int32](0)}
		})
		f.awaitReady()
		members := f.memberIDs()
		setSidecar := func(image string) {
			f.edit(func(c *v1alpha1.MetaStoreCluster) {
				sidecar := v1alpha1.Sidecar{Name: "shipper", Image: image}
				c.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{Sidecars: []v1alpha1.Sidecar{sidecar}}}
			})
		}
		withSidecar := func() (pods []corev1.Pod) {
			for _, p := range f.pods() {
				if len(p.Spec.Containers) == 2 {
					pods = append(pods, p)
				}
			}
			return pods
		}

		setSidecar("shipper" + missingTag)
		f.awaitStalledWith(v1alpha1.ReasonPodCannotStart, "cannot pull its image shipper:missing; set the image of sidecar shipper")
		setSidecar("shipper" + crashingTag)
		f.awaitStalledWith(v1alpha1.ReasonPodCannotStart, "keeps exiting with code 3")
		Expect(withSidecar()).To(HaveLen(1))

		setSidecar("shipper:1")
		f.awaitReady()
		Expect(withSidecar()).To(HaveLen(3))
		Expect(f.memberIDs()).To(Equal(members), "a sidecar's exit code says nothing about the data")
	})
})
