package controllertest

import (
	"runtime"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("The node architectures allowed for members", func() {
	It("change only with the image, which restarts the members anyway", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.bootstrap(1)
		nodes := func() []string {
			return f.statefulSet().
				Spec.Template.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0].MatchExpressions[0].Values
		}
		Expect(nodes()).To(Equal([]string{runtime.GOARCH}))
		Expect(f.cluster().Status.Architectures).To(Equal(nodes()))

		recorder := newCallRecorder(kube, f.fake)
		later := f.reconciler(recorder, kube, recorder.access())
		later.ImageArchitectures = []string{"amd64", "arm64"}
		reconcileOnce := func() {
			GinkgoHelper()
			_, err := later.Reconcile(ctx, request(f))
			Expect(err).NotTo(HaveOccurred())
		}
		reconcileOnce()
		Expect(recorder.calls()).To(BeEmpty())

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Version = "1.4.9" })
		Eventually(func() []string {
			reconcileOnce()
			return f.cluster().Status.Architectures
		}).WithTimeout(waitTimeout).Should(Equal(later.ImageArchitectures))
		Expect(nodes()).To(Equal(later.ImageArchitectures))
	})
})
