package controllertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/resources"
)

func (c recordingMembers) FetchLoad(ctx context.Context, e map[member.ID]string) (member.ClusterLoad, error) {
	return c.recorder.members.FetchLoad(ctx, e)
}

func (c recordingMembers) AddGroup(ctx context.Context, e []string) (uint32, error) {
	id, err := c.recorder.members.AddGroup(ctx, e)
	return id, c.recorder.record("add group", fmt.Sprint(id), err)
}

func (c recordingMembers) MoveKeyspace(ctx context.Context, e []string, name string, to uint32) error {
	return c.recorder.record("move keyspace", name, c.recorder.members.MoveKeyspace(ctx, e, name, to))
}

var _ = Describe("The Raft groups of a cluster", func() {
	It("are added when a leader is overloaded, and its keyspaces are rebalanced", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.bootstrap(3, withKeyspaces)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces.MaxGroups = ptr.To(int32(2)) })
		r := f.reconciler(kube, kube, f.fake)
		var ahead time.Duration
		r.Now = func() time.Time { return time.Now().Add(ahead) }
		reconcileOnce := func() {
			GinkgoHelper()
			_, err := r.Reconcile(ctx, request(f))
			Expect(err).NotTo(HaveOccurred())
		}
		// after simulates client writes for the duration d, then reconciles once.
		after := func(d time.Duration) v1alpha1.GroupsStatus {
			GinkgoHelper()
			ahead += d
			f.fake.SimulateWriteLoad(d)
			reconcileOnce()
			return ptr.Deref(f.cluster().Status.Groups, v1alpha1.GroupsStatus{})
		}
		awaitSteady := func() {
			GinkgoHelper()
			Eventually(func() string {
				reconcileOnce()
				if reason := ptr.Deref(f.cluster().Status.Groups, v1alpha1.GroupsStatus{}).Reason; reason != "Measuring" {
					return "the Raft groups are waiting: " + reason
				}
				return f.notConvergedReason(f.cluster())
			}).WithTimeout(waitTimeout).WithPolling(reconcilePollInterval).Should(BeEmpty())
		}
		for _, name := range []string{"a", "b", "c", "d"} {
			f.fake.AddKeyspace(name, 3000)
		}
		awaitSteady()
		for pod := range f.pods() {
			f.fake.SetQuota(pod, 1<<30)
		}
		everywhere := func(a, b, c, d uint32) map[string]uint32 { return map[string]uint32{"a": a, "b": b, "c": c, "d": d} }

		By("waiting for the user to finish an upgrade")
		f.fake.SetUpgradeFinished(false)
		Expect(after(5 * time.Minute).Reason).To(Equal("UpgradeUnfinished"))
		Expect(after(time.Minute).Reason).To(Equal("UpgradeUnfinished"), "while the next measurement runs")
		f.fake.SetUpgradeFinished(true)

		By("adding a group")
		status := after(4 * time.Minute)
		Expect(status.Count).To(BeEquivalentTo(2))
		Expect(status.LastChange).To(Equal("added Raft group 2 because the leader of group 1 was overloaded"))
		Expect(f.events.all()).To(ContainElement("Normal AddGroup LeaderBusy: " + status.LastChange))
		Expect(f.fake.GroupIDByKeyspace()).To(Equal(everywhere(1, 1, 1, 1)))

		By("moving keyspaces one at a time")
		f.fake.DelayNextKeyspaceMove(1)
		after(11 * time.Second)
		Expect(f.fake.GroupIDByKeyspace()).To(Equal(everywhere(1, 1, 1, 1)), "the move is still in progress")
		status = after(time.Second)
		Expect(f.fake.GroupIDByKeyspace()).To(Equal(everywhere(2, 1, 1, 1)))
		Expect(status.LastChange).To(Equal("moved keyspace a from Raft group 1 to the less loaded group 2"))
		Expect(after(time.Second).Reason).To(Equal("Settling"))
		after(10 * time.Second)
		Expect(f.fake.GroupIDByKeyspace()).To(Equal(everywhere(2, 2, 1, 1)))

		By("converging")
		for range 20 {
			status = after(time.Minute)
		}
		Expect(status.Reason).To(Equal("Even"))
		Expect(f.fake.GroupIDByKeyspace()).To(Equal(everywhere(2, 2, 1, 1)))

		By("reporting why the load is unknown")
		f.fake.SetErrorHook(func(call string) error {
			if call == "work" {
				return errors.New("no metrics")
			}
			return nil
		})
		for range 6 {
			status = after(time.Minute)
		}
		Expect(status.Reason + ": " + status.Message).To(Equal("LoadUnknown: cannot measure the load on the members: no metrics"))

		By("disabling group management")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces.MaxGroups = nil })
		reconcileOnce()
		Expect(f.cluster().Status.Groups).To(BeNil())
	})
})

var _ = Describe("A member", func() {
	It("reports its load to the operator, and moves a keyspace on request", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx, withMutualTLS)
		f.createKeyspace("blue")
		f.awaitKeyspace("blue")
		keyspaces, endpoints := f.operatorClient()
		members, name := keyspaces.(member.RaftGroupAdmin), resources.KeyspaceName(f.namespace, "blue")
		work := func() member.ClusterLoad {
			w, err := members.FetchLoad(ctx, map[member.ID]string{1: endpoints[0]})
			Expect(err).NotTo(HaveOccurred())
			return w
		}
		before := work()
		Expect(before.Groups).To(HaveLen(1))
		Expect(before.Groups[0].LeaderID).NotTo(BeZero())
		Expect(before.CPUUsageByMember[1].TotalSeconds).To(BeNumerically(">", 0))
		Expect(before.CPUUsageByMember[1].AvailableCPUs).To(BeNumerically(">=", 1))
		Expect(before.AtNewestFeatureLevel).To(BeTrue())
		upgrades := keyspaces.(member.UpgradeAdmin)
		level, err := upgrades.FinishUpgrade(ctx, endpoints)
		Expect(err).NotTo(HaveOccurred())
		Expect(upgrades.FeatureLevels(ctx, endpoints)).To(Equal(member.FeatureLevels{ClusterLevel: level, MaxSupportedLevel: level}))

		Expect(members.AddGroup(ctx, endpoints)).To(BeEquivalentTo(2))
		Eventually(func() error { return members.MoveKeyspace(ctx, endpoints, name, 2) }).WithTimeout(waitTimeout).Should(Succeed())
		after := work()
		Expect(after.Groups).To(HaveLen(2))
		Expect(after.Keyspaces).To(HaveLen(1))
		Expect(after.Keyspaces[0].Name).To(Equal(name))
		Expect(after.Keyspaces[0].GroupID).To(BeEquivalentTo(2))
		s := f.secret("blue-keyspace")
		Expect(f.tryAccess(s, s)()).To(Succeed())
	})
})
