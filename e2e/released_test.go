package e2e

import (
	"context"
	"os"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
)

// The operator and the members are upgraded separately, and the operator may be rolled back, so each operator
// version must work with both server versions. Only `make upgrade-test` provides the released version;
// otherwise these specs are skipped.
var _ = Describe("an upgrade from the released version", Ordered, Serial, func() {
	const replicas = 3
	var (
		c              *cluster
		k              *checker
		released, this release
	)

	BeforeAll(func(ctx context.Context) {
		if os.Getenv("RELEASED_CHART") == "" {
			Skip("needs the released version, which make upgrade-test builds")
		}
		By("removing the operator of config/default and the CRDs")
		_, err := env.kube(ctx, env.manifest, "delete", "--ignore-not-found", "--wait", "-f", "-")
		Expect(err).NotTo(HaveOccurred())
		namespace := env.namespace(ctx)
		this = newRelease(ctx, "store", namespace)
		released = release{name: this.name, namespace: namespace, chart: mustGetenv("RELEASED_CHART"), image: mustGetenv("RELEASED_OPERATOR_IMAGE")}
		DeferCleanup(this.remove)
		released.apply(ctx)
		c = createCluster(ctx, namespace, "old", v1alpha1.EngineRocksDB, replicas, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Image = mustGetenv("RELEASED_SERVER_IMAGE")
		})
		c.untilReady(ctx)
		k = c.startChecker(ctx, "upgraded/", replicas)
	}, NodeTimeout(2*readyTimeout))
	JustAfterEach(func(ctx context.Context) {
		if c != nil {
			env.collectOnFailure(ctx, c.key.Namespace)
		}
	})

	// switchOperator hands the cluster to another operator, which must not restart its pods.
	changesOperator := func(ctx context.Context, r release, n int32) {
		GinkgoHelper()
		pods := c.uids(ctx)
		r.apply(ctx)
		c.untilSeen(ctx, n)
		Expect(c.uids(ctx)).To(Equal(pods), "switching operators restarted pods")
	}
	// rollingRestart changes a setting that requires every member to restart.
	rolls := func(ctx context.Context, snapshotCount int64) {
		GinkgoHelper()
		pods := c.uids(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(snapshotCount)}
		})
		c.untilReady(ctx)
		for name, uid := range c.uids(ctx) {
			Expect(uid).NotTo(Equal(pods[name]), "pod %s was not restarted", name)
		}
	}

	It("restarts no pod with helm upgrade, and the new operator works with old members", func(ctx context.Context) {
		changesOperator(ctx, this, 1)
		rolls(ctx, 20000)
		k.expectNoFailure("a change of settings of old members")
	}, NodeTimeout(3*readyTimeout))

	It("upgrades the members, and the old operator works with new ones", func(ctx context.Context) {
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Image = env.serverImage })
		c.untilReady(ctx)
		k.expectNoFailure("an upgrade of the members")
		c.untilReason(ctx, v1alpha1.ConditionUpgradeFinished, "RollbackPossible")
		changesOperator(ctx, released, 2)
		rolls(ctx, 30000)
		k.expectNoFailure("a change of settings by the old operator")
		k.expectAllWatched(ctx)
		k.end()
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(4*readyTimeout))

	It("finishes the upgrade when the spec approves it", func(ctx context.Context) {
		changesOperator(ctx, this, 3)
		version := c.untilReady(ctx).Status.Version
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Update = &v1alpha1.UpdateSpec{FinishUpgrade: version}
		})
		c.untilReason(ctx, v1alpha1.ConditionUpgradeFinished, "Finished")
	}, NodeTimeout(2*readyTimeout))
})
