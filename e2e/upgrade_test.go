package e2e

import (
	"context"
	"os"
	"strings"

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
		c                 *cluster
		k                 *availabilityChecker
		released, current helmRelease
		releasedLevel     int32
		rollbackPossible  bool
	)

	BeforeAll(func(ctx context.Context) {
		if os.Getenv("RELEASED_CHART") == "" {
			Skip("needs the released version, which make upgrade-test builds")
		}
		ownLabel := runLabel + "=" + mustGetenv("RUN_ID")
		By("removing the operator of config/default and the CRDs")
		env.runObjectsScript(ctx, "delete", "")
		Eventually(func(ctx context.Context) (string, error) {
			return env.runKubectl(ctx, "", "get", "namespaces,crds", "--selector="+ownLabel, "--output=name")
		}).WithContext(ctx).WithTimeout(readyTimeout).Should(BeEmpty())
		namespace := env.createNamespace(ctx)
		current = newHelmRelease(ctx, "store", namespace)
		released = helmRelease{
			name: current.name, namespace: namespace, chart: mustGetenv("RELEASED_CHART"), image: mustGetenv("RELEASED_OPERATOR_IMAGE"),
		}
		DeferCleanup(current.remove)
		DeferCleanup(func(ctx context.Context) { // helm uninstall keeps the CRDs, so mark those of this release as the run's
			crds, err := env.runKubectl(ctx, "", "get", "crds",
				`--output=jsonpath={.items[?(@.metadata.annotations.meta\.helm\.sh/release-namespace=="`+namespace+`")].metadata.name}`)
			Expect(err).NotTo(HaveOccurred())
			for crd := range strings.FieldsSeq(crds) {
				Expect(env.runKubectl(ctx, "", "label", "crd", crd, ownLabel)).Error().NotTo(HaveOccurred())
			}
		})
		released.apply(ctx)
		c = createCluster(ctx, namespace, "old", v1alpha1.EngineRocksDB, replicas, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Image = mustGetenv("RELEASED_SERVER_IMAGE")
		})
		c.awaitReady(ctx)
		k = c.startChecker(ctx, "upgraded/", replicas)
	}, NodeTimeout(2*readyTimeout))
	JustAfterEach(func(ctx context.Context) {
		if c != nil {
			env.collectOnFailure(ctx, c.key.Namespace)
		}
	})

	// switchOperator hands the cluster to another operator, which must not restart its pods.
	switchOperator := func(ctx context.Context, r helmRelease, n int32) {
		GinkgoHelper()
		pods := c.podUIDs(ctx)
		r.apply(ctx)
		c.awaitReconciled(ctx, n)
		Expect(c.podUIDs(ctx)).To(Equal(pods), "switching operators restarted pods")
	}
	// rollingRestart changes a setting that requires every member to restart.
	rollingRestart := func(ctx context.Context, snapshotCount int64) {
		GinkgoHelper()
		pods := c.podUIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(snapshotCount)}
		})
		c.awaitReady(ctx)
		for name, uid := range c.podUIDs(ctx) {
			Expect(uid).NotTo(Equal(pods[name]), "pod %s was not restarted", name)
		}
	}

	It("restarts no pod with helm upgrade, and the new operator works with old members", func(ctx context.Context) {
		switchOperator(ctx, current, 1)
		rollingRestart(ctx, 20000)
		k.expectNoFailure("a change of settings of old members")
	}, NodeTimeout(3*readyTimeout))

	It("upgrades the members, and the old operator works with new ones", func(ctx context.Context) {
		releasedLevel = c.awaitReady(ctx).Status.FeatureLevel
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Image = env.serverImage })
		c.awaitReady(ctx)
		k.expectNoFailure("an upgrade of the members")
		rollbackPossible = c.awaitReason(ctx, v1alpha1.ConditionUpgradeFinished, "RollbackPossible", "Finished") == "RollbackPossible"
		switchOperator(ctx, released, 2)
		rollingRestart(ctx, 30000)
		k.expectNoFailure("a change of settings by the old operator")
		k.expectAllWatched(ctx)
		k.shutdown()
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(4*readyTimeout))

	It("finishes the upgrade when the spec approves it", func(ctx context.Context) {
		switchOperator(ctx, current, 3)
		version := c.awaitReady(ctx).Status.Version
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Update = &v1alpha1.UpdateSpec{FinishUpgrade: version}
		})
		c.awaitReason(ctx, v1alpha1.ConditionUpgradeFinished, "Finished")
		// There is nothing to finish if the released version has the newest feature level.
		level := c.awaitReady(ctx).Status.FeatureLevel
		Expect(rollbackPossible).To(Equal(level > releasedLevel),
			"the reason RollbackPossible before the approval of an upgrade from level %d to %d", releasedLevel, level)
	}, NodeTimeout(2*readyTimeout))
})
