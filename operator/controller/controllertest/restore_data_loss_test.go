package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("An in-place restore after the first volume was lost", func() {
	It("produces a first member that can restart, and the others join", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.useArtifact(fakeArtifact{})
		stop := f.startOperator()
		f.create(3)
		f.awaitReady()
		By("losing quorum, with only the last volume left")
		stop()
		old := f.pvcs()
		for _, name := range []string{"x-0", "x-1"} {
			pvc, pod := old["data-"+name], f.pods()[name]
			Expect(kube.Delete(ctx, &pvc)).To(Succeed())
			Expect(kube.Delete(ctx, &pod)).To(Succeed())
			Eventually(func() types.UID {
				return f.pvcs()["data-"+name].UID
			}).WithTimeout(waitTimeout).ShouldNot(BeElementOf(pvc.UID, types.UID("")))
		}
		f.startOperator()
		f.createRestore(v1alpha1.RestoreInPlace)
		f.awaitRestore(v1alpha1.ConditionComplete)
		f.awaitReady()
		Expect(f.pvcs()["data-x-2"].UID).NotTo(Equal(old["data-x-2"].UID))

		ids, pod := f.memberIDs(), f.pods()["x-0"]
		Expect(kube.Delete(ctx, &pod)).To(Succeed())
		Eventually(func() types.UID { return f.pods()["x-0"].UID }).WithTimeout(waitTimeout).ShouldNot(BeElementOf(pod.UID, types.UID("")))
		f.awaitReady()
		Expect(f.memberIDs()).To(Equal(ids))
	})
})

var _ = Describe("A restore into a new cluster whose member may have served unobserved", func() {
	It("keeps the volume during foreground deletion, and reports where the writes are", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.useArtifact(fakeArtifact{broken: true, hang: "undo"})
		f.startOperator()
		f.create(1, bootstrapFrom("r"), func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:0.1.0" })
		f.createRestore(v1alpha1.RestoreNewCluster)
		Eventually(func() *metav1.Time { return f.pods()["x-0"].Status.StartTime }).WithTimeout(waitTimeout).ShouldNot(BeNil())
		pvc := f.pvcs()["data-x-0"].UID
		Expect(kube.Delete(ctx, f.getRestore(), client.PropagationPolicy(metav1.DeletePropagationForeground))).To(Succeed())
		var undo batchv1.Job // the garbage collector may delete the first rollback Job
		Eventually(func() string { undo = f.jobs()["r-undo"]; return undo.Name }).WithTimeout(waitTimeout).ShouldNot(BeEmpty())
		Expect(undo.Spec.Template.Spec.Containers[0].Image).
			To(Equal("registry.test/metastore:1"), "the image of the first release would delete the writes")
		f.useArtifact(fakeArtifact{undoMessage: "they stay in a folder"})
		f.awaitNoRestore()
		Expect(f.pvcs()["data-x-0"].UID).To(Equal(pvc))
		Expect(f.events.all()).To(ContainElement(And(HavePrefix("Warning Stalled Deleted: "), HaveSuffix("; they stay in a folder"))))
	})
})
