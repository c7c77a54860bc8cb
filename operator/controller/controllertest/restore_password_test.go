package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A restore of a backup with an older root password", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(ctx)
		f.writePassword("present")
		f.useArtifact(fakeArtifact{password: "past"})
	})

	It("completes once the Secret has the old password, which can then be changed", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth)
		f.awaitAuth("present")
		f.createRestore(v1alpha1.RestoreInPlace)
		Eventually(func() string {
			return f.condition(v1alpha1.ConditionAuthReady)
		}).WithTimeout(waitTimeout).Should(HavePrefix("False CredentialsRefused"))
		f.writePassword("past")
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))
		f.awaitAuth("past")
		f.writePassword("present")
		f.awaitAuth("present")
	})

	It("waits for the old password and explains why, because clients may have written", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth)
		f.awaitAuth("present")
		id := f.cluster().Status.ClusterID
		f.createRestore(v1alpha1.RestoreInPlace)
		f.expireServeTimeout()
		Eventually(func(g Gomega) {
			stalled := meta.FindStatusCondition(f.getRestore().Status.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Reason).To(Equal("PasswordUnknown"))
			g.Expect(stalled.Message).
				To(
					ContainSubstring(
						"put the root password from the time of the backup into the Secret of spec.auth.rootCredentialsSecretRef"))
		}).WithTimeout(waitTimeout).Should(Succeed())
		By("not rolling back while the restored member has no pod")
		pod := f.pods()["x-0"]
		Expect(kube.Delete(ctx, &pod)).To(Succeed())
		Eventually(func() types.UID { return f.pods()["x-0"].UID }).WithTimeout(waitTimeout).ShouldNot(BeElementOf(pod.UID, types.UID("")))
		Consistently(f.fake.ChangeLog, "2s").ShouldNot(ContainElement("undo x-0"))

		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()
		f.awaitAuth("present")
		Expect(f.cluster().Status.ClusterID).To(Equal(id))
	})

	It("keeps a new cluster that has served when the restore is deleted", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth, bootstrapFrom("r"))
		f.createRestore(v1alpha1.RestoreNewCluster)
		f.expireServeTimeout()
		f.awaitRestoreStalled("PasswordUnknown")
		pvc := f.pvcs()["data-x-0"].UID
		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()
		f.writePassword("past")
		f.awaitAuth("past")
		Expect(f.fake.ChangeLog()).To(Equal([]string{"restore x-0"}))
		Expect(f.pvcs()["data-x-0"].UID).To(Equal(pvc))
	})
})

// expireServeTimeout waits until the restored member has served, then advances the clock by serveTimeout.
func (f *fixture) expireServeTimeout() {
	GinkgoHelper()
	Eventually(f.events.all).WithTimeout(waitTimeout).Should(ContainElement(HavePrefix("Normal MarkServed MemberServed: ")))
	f.clockOffset.Store(int64(f.serveTimeout))
}
