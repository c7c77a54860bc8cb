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
		f.reads(artifact{password: "past"})
	})

	It("completes once the Secret has the old password, which can then be changed", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth)
		f.expectUsers("present")
		f.restore(v1alpha1.RestoreInPlace)
		Eventually(func() string { return f.condition(v1alpha1.ConditionAuthReady) }).WithTimeout(patience).Should(HavePrefix("False CredentialsRefused"))
		f.writePassword("past")
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))
		f.expectUsers("past")
		f.writePassword("present")
		f.expectUsers("present")
	})

	It("waits for the old password and explains why, because clients may have written", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth)
		f.expectUsers("present")
		id := f.cluster().Status.ClusterID
		f.restore(v1alpha1.RestoreInPlace)
		f.endServeTimeout()
		Eventually(func(g Gomega) {
			stalled := meta.FindStatusCondition(f.restored().Status.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Reason).To(Equal("PasswordUnknown"))
			g.Expect(stalled.Message).To(ContainSubstring("put the root password from the time of the backup into the Secret of spec.auth.rootCredentialsSecretRef"))
		}).WithTimeout(patience).Should(Succeed())
		By("not rolling back while the restored member has no pod")
		pod := f.pods()["x-0"]
		Expect(kube.Delete(ctx, &pod)).To(Succeed())
		Eventually(func() types.UID { return f.pods()["x-0"].UID }).WithTimeout(patience).ShouldNot(BeElementOf(pod.UID, types.UID("")))
		Consistently(f.fake.Changes, "2s").ShouldNot(ContainElement("undo x-0"))

		Expect(kube.Delete(ctx, f.restored())).To(Succeed())
		f.awaitNoRestore()
		f.expectUsers("present")
		Expect(f.cluster().Status.ClusterID).To(Equal(id))
	})

	It("keeps a new cluster that has served when the restore is deleted", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withAuth, beginsWith("r"))
		f.restore(v1alpha1.RestoreNewCluster)
		f.endServeTimeout()
		f.awaitRestoreStalled("PasswordUnknown")
		claim := f.claims()["data-x-0"].UID
		Expect(kube.Delete(ctx, f.restored())).To(Succeed())
		f.awaitNoRestore()
		f.writePassword("past")
		f.expectUsers("past")
		Expect(f.fake.Changes()).To(Equal([]string{"restore x-0"}))
		Expect(f.claims()["data-x-0"].UID).To(Equal(claim))
	})
})

// expireServeTimeout waits until the restored member has served, then advances the clock by serveTimeout.
func (f *fixture) endServeTimeout() {
	GinkgoHelper()
	Eventually(f.events.actions).WithTimeout(patience).Should(ContainElement(HavePrefix("Normal MarkServed MemberServed: ")))
	f.ahead.Store(int64(f.serveTimeout))
}
