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
func (f *fixture) reconcileRestoreAndCrash() string {
	return f.runUntilCrash(func(n *callRecorder) {
		req := ctrl.Request{NamespacedName: types.NamespacedName{Namespace: f.namespace, Name: "r"}}
		// The error is ignored, because a failed reconcile is retried, as in production.
		_, _ = f.restoreReconciler(n, kube).Reconcile(f.ctx, req)
	})
}

// reconcileUntilRestored reconciles until the restore has finished and the cluster has converged. It returns
// the calls after which the operator crashed.
func (f *fixture) reconcileUntilRestored() []string {
	GinkgoHelper()
	var crashedAfter []string
	Eventually(func() string {
		crashedAfter = append(crashedAfter, reconcileUntilIdle(f.reconcileRestoreAndCrash, f.reconcileAndCrash)...)
		if r := f.getRestore(); r.Status.CompletedAt == nil || hasRestoreFinalizer(r) {
			return fmt.Sprintf("restore %+v", r.Status)
		}
		return f.notConvergedReason(f.cluster())
	}).WithTimeout(waitTimeout).WithPolling(reconcilePollInterval).Should(BeEmpty(), func() string {
		return fmt.Sprintf("restore %+v\ncluster %+v\nchanges %v\ncrashed after %v", f.getRestore().Status,
			f.cluster().Status, f.fake.ChangeLog(), crashedAfter)
	})
	return crashedAfter
}

// The operator crashes after every mutating call. The result must be the same as without crashes.
var _ = DescribeTable("An operator that crashes after each write of a restore",
	func(ctx SpecContext, begin func(*fixture), outcome, reason string, changes []string, calls ...string) {
		f := newFixture(ctx)
		f.useArtifact(fakeArtifact{})
		begin(f)
		crashedAfter := f.reconcileUntilRestored()
		Expect(f.fake.ChangeLog()).To(Equal(changes))
		ended := meta.FindStatusCondition(f.getRestore().Status.Conditions, outcome)
		Expect(ended).NotTo(BeNil(), "%+v", f.getRestore().Status)
		Expect(ended.Reason).To(MatchRegexp(reason))
		for _, call := range calls {
			Expect(crashedAfter).To(ContainElement(HavePrefix(call)), "the table expects a crash after this call")
		}
		Expect(f.reconcileRestoreAndCrash()).To(BeEmpty(), "a finished restore writes nothing")
	},
	Entry("into a new cluster", func(f *fixture) {
		f.create(1, bootstrapFrom("r"))
		f.createRestore(v1alpha1.RestoreNewCluster)
	}, "Complete", "Restored",
		[]string{"restore x-0"},
		"patch r", "create r-verify", "create data-x-0", "create r-fill", "patch data-x-0", "patch x", "status r", "status x"),
	Entry("into a new cluster, which does not serve", func(f *fixture) {
		f.serveTimeout = time.Second
		f.useArtifact(fakeArtifact{broken: true})
		f.create(1, bootstrapFrom("r"))
		f.createRestore(v1alpha1.RestoreNewCluster)
		f.reconcileUntilFailed()
		Expect(f.pvcs()).To(BeEmpty(), "the partially restored PVC must be deleted")
		Expect(f.pods()).To(BeEmpty())
		// A new restore with the same name bootstraps the cluster.
		Expect(kube.Delete(f.ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()
		f.serveTimeout = waitTimeout
		f.useArtifact(fakeArtifact{})
		f.createRestore(v1alpha1.RestoreNewCluster)
	}, "Complete", "Restored",
		[]string{"restore x-0", "restore x-0"},
		"create data-x-0"),
	Entry("in place", func(f *fixture) {
		f.bootstrap(3)
		f.createRestore(v1alpha1.RestoreInPlace)
	}, "Complete", "Restored",
		append(append([]string{}, twoLearnersJoin...), append([]string{"restore x-0", "finish"}, twoLearnersJoin...)...),
		"patch r", "create r-verify", "patch data-x-0", "patch x", "create r-fill", "patch x-members",
		"create r-finish", "delete data-x-1", "delete data-x-2", "status r"),
	Entry("in place, which is rolled back", func(f *fixture) {
		f.bootstrap(3)
		f.serveTimeout = time.Second
		f.useArtifact(fakeArtifact{broken: true})
		f.createRestore(v1alpha1.RestoreInPlace)
	}, "Failed", "NotServing",
		append(append([]string{}, twoLearnersJoin...), "restore x-0", "undo x-0"),
		"create r-fill", "create r-undo", "patch data-x-0", "patch x-members", "patch x", "status r"),
	Entry("from a survivor", func(f *fixture) {
		f.bootstrap(3)
		f.loseData("x-1", "x-2")
		Eventually(func() bool {
			f.reconcileAndCrash()
			return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionAvailable).Status == "False"
		}).WithTimeout(waitTimeout).Should(BeTrue())
		f.createRestore(v1alpha1.RestoreForceNewCluster)
	}, "Complete", "^(Recovered|QuorumServes)$", // the operator may have crashed before it reported the recovery
		append(append([]string{}, twoLearnersJoin...), "force x-0", "add x-1", "promote x-1", "add x-2", "promote x-2"),
		"patch r", "patch x", "patch data-x-0", "status r"),
)

// reconcileUntilFailed reconciles until the restore has failed and its finalizer is removed.
func (f *fixture) reconcileUntilFailed() {
	GinkgoHelper()
	Eventually(func() bool {
		f.reconcileRestoreAndCrash()
		f.reconcileAndCrash()
		r := f.getRestore()
		return meta.FindStatusCondition(r.Status.Conditions, v1alpha1.ConditionFailed) != nil && !hasRestoreFinalizer(r)
	}).WithTimeout(waitTimeout).Should(BeTrue(), func() string {
		return fmt.Sprintf("restore %+v\ncluster %+v", f.getRestore().Status, f.cluster().Status)
	})
}
