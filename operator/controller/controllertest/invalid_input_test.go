package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("Invalid input", func() {
	It("in the storage class is reported, and a fix takes effect immediately", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("nowhere") })
		f.awaitStalled(v1alpha1.ReasonStorageClassMissing,
			"the storage class nowhere does not exist; create it, or change spec.storage.storageClassName")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("fixed") })
		f.awaitReady()
		Expect(meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionStalled)).To(BeNil())
	})

	It("is reported if no storage class is set and there is no default, as on EKS", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = nil })
		f.awaitStalled(v1alpha1.ReasonStorageClassMissing,
			"no volume can be provisioned for PVC data-x-0: "+
				"it has no storage class and there is no default StorageClass; set spec.storage.storageClassName")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("grows") })
		f.awaitReady()
	})

	It("in the image is reported, stops at most one member, and can be reverted", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore" + missingTag })
		f.awaitStalled(v1alpha1.ReasonPodCannotStart, "pod x-0 cannot pull its image registry.test/metastore"+missingTag)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "" })
		f.awaitReady()
		Expect(f.cluster().Status.Image).To(Equal("registry.test/metastore:1"))

		f.scale(3)
		f.awaitReady()
		before, ids := f.pods(), f.memberIDs()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "other.test/metastore" + missingTag })
		f.awaitStalled(v1alpha1.ReasonPodCannotStart,
			"pod x-2 cannot pull its image other.test/metastore"+missingTag+"; set spec.version or spec.image to an existing image")
		Expect(f.cluster().Status.ReadyReplicas).To(BeEquivalentTo(2))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "" })
		f.awaitReady()
		Expect(f.cluster().Status.Image).To(Equal("registry.test/metastore:1"))
		Expect(f.memberIDs()).To(Equal(ids))
		Expect(meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionStalled)).To(BeNil())
		for name, p := range f.pods() {
			Expect(p.Spec.Containers[0].Image).To(Equal("registry.test/metastore:1"), name)
			Expect(p.UID == before[name].UID).To(Equal(name != "x-2"), "only the pod that could not start is recreated: %s", name)
		}
	})
})

// awaitStalled waits until the Stalled condition has the given reason and message prefix.
func (f *fixture) awaitStalled(reason, message string) {
	GinkgoHelper()
	Eventually(func(g Gomega) {
		is := meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionStalled)
		g.Expect(is).NotTo(BeNil(), "%+v", f.cluster().Status.Conditions)
		g.Expect(is.Reason).To(Equal(reason))
		g.Expect(is.Message).To(HavePrefix(message))
	}).WithTimeout(waitTimeout).Should(Succeed())
}
