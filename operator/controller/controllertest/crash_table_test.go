package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

// The operator crashes after every mutating call. The result must be the same as without crashes: the same
// membership changes, once each and in the same order.
var _ = DescribeTable("An operator that crashes after each write",
	func(ctx SpecContext, from int32, change func(*fixture), changes []string, calls ...string) {
		f := newFixture(ctx)
		if from == 1 { // the table entries that start with one member also cover a crash at each step of the bootstrap
			f.create(from)
			f.reconcileUntilReady()
		} else {
			f.bootstrap(from)
		}
		before := len(f.fake.ChangeLog())
		change(f)
		crashedAfter := f.reconcileUntilReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal(changes))
		Expect(f.fake.ReachabilityFailures()).To(BeEmpty(), "a member could not be reached by another")
		for _, call := range calls {
			Expect(crashedAfter).To(ContainElement(HavePrefix(call)), "the table expects a crash after this call")
		}
	},
	Entry("scaling up", int32(1), func(f *fixture) { f.scale(3) },
		[]string{"add x-1", "promote x-1", "add x-2", "promote x-2"},
		"add http://x-1", "patch x-members", "patch x", "patch data-x-1", "promote", "add http://x-2", "patch data-x-2", "status"),
	Entry("scaling down", int32(3), func(f *fixture) { f.scale(1) },
		[]string{"remove x-2", "remove x-1"},
		"remove", "patch x-members", "patch x", "delete data-x-2", "delete data-x-1", "status"),
	Entry("replacing a member on an unreachable node", int32(3), func(f *fixture) {
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Repair = &v1alpha1.RepairSpec{LostNode: v1alpha1.LostNodeReplace}
		})
		f.failNode("x-1")
	},
		[]string{"remove x-1", "add x-1", "promote x-1"},
		"remove", "patch x-members", "delete data-x-1", "delete x-1", "add http://x-1", "patch data-x-1", "promote"),
	Entry("forcing a new cluster from the last member, as the spec allows", int32(3), func(f *fixture) {
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Repair = &v1alpha1.RepairSpec{QuorumLoss: v1alpha1.QuorumLossRecover}
		})
		f.loseData("x-0", "x-1")
	},
		[]string{"force x-2", "add x-0", "promote x-0", "add x-1", "promote x-1"},
		"patch data-x-2", "patch x", "patch x-members", "delete data-x-0", "delete data-x-1", "add http://x-0", "add http://x-1", "status"),
	Entry("enabling TLS", int32(3), func(f *fixture) { f.edit(withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned)) },
		[]string{"move x-1", "update x-0 https", "update x-1 https", "update x-2 https", "move x-0"},
		"patch x-ca", "patch x-tls", "patch x-client-tls", "patch x-members", "patch x", "delete x-2", "update https://x-0", "status"),
	Entry("disabling TLS", int32(1), func(f *fixture) {
		f.edit(withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned))
		f.reconcileUntilReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS = nil })
	},
		[]string{"update x-0 https", "update x-0 http"},
		"patch x-members", "patch x", "delete x-0", "update http://x-0"),
	Entry("rolling the members to enable keyspaces", int32(3), func(f *fixture) {
		f.createTenant(f.namespace, "blue")
		f.edit(withKeyspaces)
	},
		[]string{"move x-1"},
		"patch x-members", "patch x", "patch x-keyspaces", "delete x-2", "delete x-1", "move", "delete x-0",
		"patch x-keyspaces-ipv4-0", "status"),
	Entry("moving to another storage class", int32(3), func(f *fixture) {
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("fixed") })
	},
		[]string{
			"remove x-2", "add x-2", "promote x-2", "remove x-1", "add x-1", "promote x-1", "move x-1", "remove x-0",
			"add x-0", "promote x-0",
		},
		"delete x", "patch x", "remove", "delete data-x-2", "delete data-x-0", "promote"),
	Entry("expanding volumes when the data exceeds the quota", int32(3), func(f *fixture) {
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Storage.AutoGrow = &v1alpha1.AutoGrowSpec{MaxSize: resource.MustParse("4Gi")}
		})
		f.fake.FillDatabases(340<<20, 333<<20) // the quota is 341 MiB
	},
		[]string{"compact", "defragment x-0", "defragment x-1", "defragment x-2", "move x-1", "disarm NOSPACE"},
		"compact", "defragment", "patch data-x-0", "patch data-x-1", "patch data-x-2", "patch x-members", "delete x", "patch x",
		"delete x-2", "delete x-1", "move", "delete x-0", "disarm"),
	Entry("replacing a corrupt leader", int32(3), func(f *fixture) { f.fake.RaiseAlarm(member.AlarmCorrupt, "x-0") },
		[]string{"move x-1", "remove x-0", "disarm CORRUPT", "add x-0", "promote x-0"},
		"move", "remove", "disarm", "delete data-x-0", "promote"),
)

// awaitUnready waits until the kubelet reports that the pod's server has failed. Until then, the cluster
// would appear converged.
func awaitUnready(f *fixture, pod string) {
	Eventually(func() bool {
		for _, s := range f.pods()[pod].Status.ContainerStatuses {
			if ended := s.LastTerminationState.Terminated; s.State.Running == nil && ended != nil && ended.ExitCode != 0 {
				return true
			}
		}
		return false
	}).WithTimeout(waitTimeout).Should(BeTrue())
}
