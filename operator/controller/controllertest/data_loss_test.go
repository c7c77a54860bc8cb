package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("After data loss, the operator", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(ctx)
	})

	It("replaces a member whose local volume was lost with its node", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3)
		f.awaitReady()
		before, old := len(f.fake.ChangeLog()), f.pvcs()["data-x-2"].UID
		f.bindToNode("x-1", nodeName) // bind the volume to a node that exists
		f.bindToNode("x-2", "gone")
		pod := f.pods()["x-2"]
		f.kubelet.hold(&pod, true)
		f.fake.StopServer("x-2")
		f.markUnready(pod)
		Eventually(func() any { return f.pvcs()["data-x-2"].DeletionTimestamp }).WithTimeout(waitTimeout).ShouldNot(BeNil())
		f.kubelet.hold(&pod, false)
		Eventually(func() any { return f.pvcs()["data-x-2"].UID }).WithTimeout(waitTimeout).ShouldNot(Equal(old))
		f.awaitReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal([]string{"remove x-2", "add x-2", "promote x-2"}))
	})

	It("leaves a lost member to the user in manual repair mode", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Repair = &v1alpha1.RepairSpec{Mode: v1alpha1.RepairManual}
		})
		f.awaitReady()
		before, id := len(f.fake.ChangeLog()), f.memberIDs()["x-1"]
		f.loseData("x-1")
		Eventually(func(g Gomega) {
			stalled := meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Message).To(HaveSuffix("-n %s service/x -c metastore -- metastore ctl member remove %s", f.namespace, id))
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
		Expect(f.fake.RemoveMember(ctx, nil, parseMember(id))).To(Succeed())
		f.awaitReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal([]string{"remove x-1", "add x-1", "promote x-1"}))
	})

	It("recovers quorum from the most up-to-date of five members once the user approves", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(5)
		f.awaitReady()
		before := len(f.fake.ChangeLog())
		f.fake.SetLagging("x-1", true)
		Expect(f.fake.CommitWrites(10)).To(BeTrue())
		f.loseData("x-0", "x-2", "x-4")
		Eventually(func(g Gomega) {
			stalled := meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Reason).To(Equal("QuorumLost"))
			g.Expect(stalled.Message).
				To(And(ContainSubstring("member 3 is the most up-to-date"), ContainSubstring(v1alpha1.AnnotationRecoverQuorum)))
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())

		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Annotations = map[string]string{v1alpha1.AnnotationRecoverQuorum: "another"}
		})
		Consistently(func() []string { return f.fake.ChangeLog()[before:] }, "1s").Should(BeEmpty())
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Annotations[v1alpha1.AnnotationRecoverQuorum] = f.name })
		Eventually(f.fake.ChangeLog).WithTimeout(waitTimeout).Should(ContainElement("force x-3"))
		f.fake.SetLagging("x-1", false)
		f.awaitReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal([]string{
			"force x-3", "add x-0", "promote x-0", "add x-1", "promote x-1", "add x-2", "promote x-2", "add x-4", "promote x-4",
		}))
		c := f.cluster()
		Expect(c.Annotations).NotTo(HaveKey(v1alpha1.AnnotationRecoverQuorum), "the approval is single-use")
		r := c.Status.Recovery
		Expect(r).NotTo(BeNil())
		Expect(r.Survivor).To(Equal("x-3"))
		Expect(r.AllowedBy).To(Equal("Annotation"))
		Expect(r.Candidates).To(HaveLen(5))
		Expect(r.Candidates[1].LogIndex).To(BeNumerically("<", r.Candidates[3].LogIndex))
		Expect(r.Candidates[4].Finding).To(Equal("DataGone"))
		for _, pvc := range f.pvcs() {
			Expect(pvc.Annotations).NotTo(HaveKey(annotationRecovery))
		}
	})

	It("uses each approval to force a new cluster once, even if GitOps reapplies it", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3)
		f.awaitReady()
		allow := func(value string) {
			f.edit(func(c *v1alpha1.MetaStoreCluster) {
				c.Annotations = map[string]string{v1alpha1.AnnotationRecoverQuorum: value}
			})
		}
		f.loseData("x-0", "x-1")
		allow(f.name)
		Eventually(f.fake.ChangeLog).WithTimeout(waitTimeout).Should(ContainElement("force x-2"))
		f.awaitReady()

		allow(f.name)
		f.awaitReady()
		before := len(f.fake.ChangeLog())
		f.loseData("x-1", "x-2")
		Eventually(func() string {
			return f.condition(v1alpha1.ConditionStalled)
		}).WithTimeout(waitTimeout).Should(ContainSubstring("recover-quorum to x/2,"))
		Consistently(func() []string { return f.fake.ChangeLog()[before:] }, "2s").Should(BeEmpty())
		allow("x/2")
		Eventually(f.fake.ChangeLog).WithTimeout(waitTimeout).Should(ContainElement("force x-0"))
		f.awaitReady()
	})
})
