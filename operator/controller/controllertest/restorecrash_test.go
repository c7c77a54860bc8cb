package controllertest

import (
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"

	"metastore.io/metastore/api/v1alpha1"
)

// reconcileRestoreAndCrash is like reconcileAndCrash, for the restore "r".
func (f *fixture) passRestore() string {
	return f.dying(func(n *counter) {
		req := ctrl.Request{NamespacedName: types.NamespacedName{Namespace: f.namespace, Name: "r"}}
		_, _ = f.restorer(n, kube).Reconcile(f.ctx, req) // a failed reconcile is retried, as in production
	})
}

// reconcileUntilRestored reconciles until the restore has finished and the cluster has converged. It returns
// the calls after which the operator crashed.
func (f *fixture) passUntilRestored() []string {
	GinkgoHelper()
	var died []string
	Eventually(func() string {
		died = append(died, untilQuiet(f.passRestore, f.pass)...)
		if r := f.restored(); r.Status.CompletedAt == nil || held(r) {
			return fmt.Sprintf("restore %+v", r.Status)
		}
		return f.settled(f.cluster())
	}).WithTimeout(patience).WithPolling(pollingPasses).Should(BeEmpty(), func() string {
		return fmt.Sprintf("restore %+v\ncluster %+v\nchanges %v\ncrashed after %v", f.restored().Status, f.cluster().Status, f.fake.Changes(), died)
	})
	return died
}

// The operator crashes after every mutating call. The result must be the same as without crashes.
var _ = DescribeTable("An operator that crashes after each write of a restore", func(ctx SpecContext, begin func(*fixture), outcome, reason string, changes []string, calls ...string) {
	f := newFixture(ctx)
	f.reads(artifact{})
	begin(f)
	died := f.passUntilRestored()
	Expect(f.fake.Changes()).To(Equal(changes))
	ended := meta.FindStatusCondition(f.restored().Status.Conditions, outcome)
	Expect(ended).NotTo(BeNil(), "%+v", f.restored().Status)
	Expect(ended.Reason).To(MatchRegexp(reason))
	for _, call := range calls {
		Expect(died).To(ContainElement(HavePrefix(call)), "the table expects a crash after this call")
	}
	Expect(f.passRestore()).To(BeEmpty(), "a finished restore writes nothing")
},
	Entry("into a new cluster", func(f *fixture) {
		f.create(1, beginsWith("r"))
		f.restore(v1alpha1.RestoreNewCluster)
	}, "Complete", "Restored",
		[]string{"restore x-0"},
		"patch r", "create r-verify", "create data-x-0", "create r-fill", "patch data-x-0", "patch x", "status r", "status x"),
	Entry("into a new cluster, which does not serve", func(f *fixture) {
		f.serveTimeout = time.Second
		f.reads(artifact{broken: true})
		f.create(1, beginsWith("r"))
		f.restore(v1alpha1.RestoreNewCluster)
		f.passUntilFailed()
		Expect(f.claims()).To(BeEmpty(), "the partially restored PVC must be deleted")
		Expect(f.pods()).To(BeEmpty())
		// A new restore with the same name bootstraps the cluster.
		Expect(kube.Delete(f.ctx, f.restored())).To(Succeed())
		f.awaitNoRestore()
		f.serveTimeout = patience
		f.reads(artifact{})
		f.restore(v1alpha1.RestoreNewCluster)
	}, "Complete", "Restored",
		[]string{"restore x-0", "restore x-0"},
		"create data-x-0"),
	Entry("in place", func(f *fixture) {
		f.bootstrap(3)
		f.restore(v1alpha1.RestoreInPlace)
	}, "Complete", "Restored",
		append(append([]string{}, joined...), append([]string{"restore x-0", "finish"}, joined...)...),
		"patch r", "create r-verify", "patch data-x-0", "patch x", "create r-fill", "patch x-members", "create r-finish", "delete data-x-1", "delete data-x-2", "status r"),
	Entry("in place, which is rolled back", func(f *fixture) {
		f.bootstrap(3)
		f.serveTimeout = time.Second
		f.reads(artifact{broken: true})
		f.restore(v1alpha1.RestoreInPlace)
	}, "Failed", "NotServing",
		append(append([]string{}, joined...), "restore x-0", "undo x-0"),
		"create r-fill", "create r-undo", "patch data-x-0", "patch x-members", "patch x", "status r"),
	Entry("from a survivor", func(f *fixture) {
		f.bootstrap(3)
		f.lose("x-1", "x-2")
		Eventually(func() bool {
			f.pass()
			return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionAvailable).Status == "False"
		}).WithTimeout(patience).Should(BeTrue())
		f.restore(v1alpha1.RestoreForceNewCluster)
	}, "Complete", "^(Recovered|QuorumServes)$", // the operator may have crashed before it reported the recovery
		append(append([]string{}, joined...), "force x-0", "add x-1", "promote x-1", "add x-2", "promote x-2"),
		"patch r", "patch x", "patch data-x-0", "status r"),
)

// reconcileUntilFailed reconciles until the restore has failed and its finalizer is removed.
func (f *fixture) passUntilFailed() {
	GinkgoHelper()
	Eventually(func() bool {
		f.passRestore()
		f.pass()
		r := f.restored()
		return meta.FindStatusCondition(r.Status.Conditions, v1alpha1.ConditionFailed) != nil && !held(r)
	}).WithTimeout(patience).Should(BeTrue(), func() string {
		return fmt.Sprintf("restore %+v\ncluster %+v", f.restored().Status, f.cluster().Status)
	})
}
