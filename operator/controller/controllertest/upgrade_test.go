package controllertest

import (
	"context"
	"errors"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/member/membertest"
)

func (c recordingMembers) FeatureLevels(ctx context.Context, e []string) (member.FeatureLevels, error) {
	return c.recorder.members.FeatureLevels(ctx, e)
}

func (c recordingMembers) FinishUpgrade(ctx context.Context, e []string) (uint32, error) {
	level, err := c.recorder.members.FinishUpgrade(ctx, e)
	return level, c.recorder.record("finish upgrade", "", err)
}

var _ = Describe("An upgrade", func() {
	It("is finished only for the version that the spec names", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.bootstrap(1)
		r := f.reconciler(kube, kube, f.fake)
		reconcile := func() string {
			GinkgoHelper()
			_, err := r.Reconcile(ctx, request(f))
			Expect(err).NotTo(HaveOccurred())
			return f.condition(v1alpha1.ConditionUpgradeFinished)
		}
		approve := func(version string, paused bool) {
			f.edit(func(c *v1alpha1.MetaStoreCluster) {
				c.Spec.Update, c.Spec.Paused = &v1alpha1.UpdateSpec{FinishUpgrade: version}, paused
			})
		}
		Expect(reconcile()).To(HavePrefix("True Finished"))

		By("reporting the feature level although the planner is not steady")
		approve("", true)
		f.fake.SetUpgradeFinished(false)
		Expect(reconcile()).To(HavePrefix("False RollbackPossible"))

		By("ignoring the approval of an earlier upgrade")
		approve("1.3.0", false)
		Expect(reconcile()).
			To(And(HavePrefix("False RollbackPossible"), HaveSuffix("spec.update.finishUpgrade to "+membertest.MemberVersion)))
		Expect(f.cluster().Status.FeatureLevel).To(BeEquivalentTo(membertest.NewestFeatureLevel - 1))
		Expect(f.condition(v1alpha1.ConditionReady)).To(HavePrefix("True"))

		By("waiting while the cluster is paused")
		approve("v"+membertest.MemberVersion, true)
		Expect(reconcile()).To(And(HavePrefix("False RollbackPossible"), ContainSubstring("the upgrade is approved")))
		Expect(f.cluster().Status.FeatureLevel).To(BeEquivalentTo(membertest.NewestFeatureLevel - 1))

		By("reporting a failure")
		f.fake.SetErrorHook(func(call string) error {
			if call == "finish upgrade" {
				return errors.New("permission denied")
			}
			return nil
		})
		approve("v"+membertest.MemberVersion, false)
		Expect(reconcile()).To(Equal("Unknown ActionFailed: permission denied"))

		By("finishing it")
		f.fake.SetErrorHook(nil)
		Expect(reconcile()).To(HavePrefix("True Finished"))
		Expect(f.cluster().Status.FeatureLevel).To(BeEquivalentTo(membertest.NewestFeatureLevel))
		Expect(f.events.all()).To(ContainElement(HavePrefix("Normal FinishUpgrade UpgradeFinished")))
	})
})
