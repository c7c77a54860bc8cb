package e2e

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// These specs break the cluster by any means. The on-call engineer has only `kubectl metastore`, and follows
// the advice of its status command.
var _ = Describe("With only the plugin, an on-call engineer", Ordered, longRunning, func() {
	const replicas = 3
	var (
		namespace string
		c         *cluster
		t         *terminal
	)
	// corrupt corrupts the WAL of the given members and deletes their pods.
	corrupt := func(ctx context.Context, ordinals ...int) {
		GinkgoHelper()
		for _, ordinal := range ordinals {
			c.runInDataDir(ctx, ordinal, corruptWAL)
		}
		for _, ordinal := range ordinals {
			Expect(env.client.Delete(ctx, new(c.pod(ctx, ordinal)), client.GracePeriodSeconds(0))).To(Succeed())
		}
	}
	expectHealthy := func(ctx context.Context) {
		GinkgoHelper()
		t.awaitStatus(ctx, `State +Ready, 3 of 3 members`, `Next step +No action is needed`)
		Expect(t.run(ctx, "kubectl metastore ctl -- get kept --print-value-only")).To(Equal("yes\n"))
		t.run(ctx, "kubectl metastore ctl -- put written again")
	}

	BeforeAll(func(ctx context.Context) {
		env.requireNodeAccess()
		namespace = env.createNamespace(ctx)
		c = createCluster(ctx, namespace, "fragile", v1alpha1.EngineRocksDB, replicas, withFaultTestSettings,
			func(object *v1alpha1.MetaStoreCluster) {
				object.Spec.Repair.Mode = v1alpha1.RepairManual
				// Volumes are bound to their nodes here, and a restore needs the backups on the first member's node.
				object.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{
					Spec: &v1alpha1.PodSpecOverlay{NodeSelector: map[string]string{corev1.LabelHostname: env.schedulableNode(ctx)}},
				}
			})
		t = openTerminal(ctx, namespace)
		c.awaitReady(ctx)
		putKeys(ctx, c.serviceClient(ctx), "some/") // so that the WAL has records to corrupt
		t.run(ctx, "kubectl metastore ctl -- put kept yes")
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("takes the first backup", func(ctx context.Context) {
		t.followAdvice(ctx, "backup", "the cluster has no backup")
		expectHealthy(ctx)
	}, NodeTimeout(2*readyTimeout))

	It("removes a member that was added by mistake", func(ctx context.Context) {
		Eventually(func(ctx context.Context) error { // members reject this until they have been connected for a while
			_, err := c.serviceClient(ctx).MemberAddAsLearner(ctx, []string{"http://127.0.0.1:1"})
			return err
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
		t.followAdvice(ctx, "ctl .* member remove", "a member that does not belong to any of its pods")
		expectHealthy(ctx)
	}, NodeTimeout(2*readyTimeout))

	It("replaces a corrupt member", func(ctx context.Context) {
		corrupt(ctx, 1)
		t.followAdvice(ctx, "ctl .* member remove", "member 1 found its data to be corrupt")
		expectHealthy(ctx)
	}, NodeTimeout(2*readyTimeout))

	It("raises the quota of a full cluster", func(ctx context.Context) {
		fillQuota(ctx, c.serviceClient(ctx), smallQuota)
		t.followAdvice(ctx, "grow", "no space can be reclaimed")
		expectHealthy(ctx)
	}, NodeTimeout(2*readyTimeout))

	It("recovers a lost quorum", func(ctx context.Context) {
		before := c.memberIDs(ctx)
		want := readValueHashes(ctx, c.serviceClient(ctx))
		for _, ordinal := range []int{0, 2} {
			c.runInDataDir(ctx, ordinal, wipeDataDir)
			Expect(env.client.Delete(ctx, new(c.pod(ctx, ordinal)), client.GracePeriodSeconds(0))).To(Succeed())
		}
		t.followAdvice(ctx, "recover", "2 of 3 members have lost their data")
		c.awaitRestore(ctx, c.onlyRestore(ctx, v1alpha1.RestoreForceNewCluster), v1alpha1.ConditionComplete)
		c.awaitReplaced(ctx, before, 0, 2)
		Expect(c.awaitReady(ctx).Status.Recovery).To(HaveValue(HaveField("Survivor", c.podName(1))))
		Expect(readValueHashes(ctx, c.serviceClient(ctx))).To(Equal(want))
		c.expectSameData(ctx, replicas)
		expectHealthy(ctx)
	}, NodeTimeout(2*readyTimeout))

	It("restores a cluster whose members have all lost their data", func(ctx context.Context) {
		putKeys(ctx, c.serviceClient(ctx), "later/")
		corrupt(ctx, 0, 1, 2)
		t.followAdvice(ctx, "restore", "3 of 3 members are lost")
		expectHealthy(ctx)
		Expect(t.run(ctx, "kubectl metastore ctl -- get later/ --prefix")).To(BeEmpty())
	}, NodeTimeout(2*readyTimeout))
})

// onlyRestore returns the name of the only MetaStoreRestore in the cluster's namespace, which must have the given mode.
func (c *cluster) onlyRestore(ctx context.Context, mode v1alpha1.RestoreMode) string {
	GinkgoHelper()
	var list v1alpha1.MetaStoreRestoreList
	Expect(c.env.client.List(ctx, &list, client.InNamespace(c.key.Namespace))).To(Succeed())
	Expect(list.Items).To(ConsistOf(HaveField("Spec.Mode", mode)))
	return list.Items[0].Name
}

// readValueHashes returns a hash of each key's value, because the values of a full quota are too large to print.
func readValueHashes(ctx context.Context, etcd *clientv3.Client) map[string]string {
	GinkgoHelper()
	values, _ := readKeys(ctx, etcd, "")
	for key, value := range values {
		values[key] = fmt.Sprintf("%x", sha256.Sum256([]byte(value)))
	}
	return values
}

// fillQuota puts distinct keys until the quota is exceeded.
func fillQuota(ctx context.Context, etcd *clientv3.Client, quotaBytes int) {
	GinkgoHelper()
	value := make([]byte, 256<<10)
	for n := 0; ; n++ {
		Expect(n*len(value)).To(BeNumerically("<", 4*quotaBytes), "the quota is not enforced")
		_, _ = rand.Read(value) // random values are incompressible
		if _, err := etcd.Put(ctx, fmt.Sprint("full/", n), string(value)); err != nil {
			Expect(err).To(MatchError(rpctypes.ErrNoSpace))
			return
		}
	}
}

// awaitStatus waits until the output of the status command matches all patterns, and returns it.
func (t *terminal) awaitStatus(ctx context.Context, patterns ...string) (status string) {
	GinkgoHelper()
	Eventually(func(g Gomega, ctx context.Context) {
		var err error
		status, err = t.try(ctx, "kubectl metastore status")
		g.Expect(err).NotTo(HaveOccurred(), status)
		for _, pattern := range patterns {
			g.Expect(status).To(MatchRegexp(pattern))
		}
	}).WithContext(ctx).WithPolling(slowPollInterval).WithTimeout(readyTimeout).Should(Succeed())
	GinkgoWriter.Printf("$ kubectl metastore status\n%s", status)
	return status
}

// followAdvice waits until the status names the given cause and recommends a plugin command that starts with
// the pattern command. It runs that command as printed, and answers a confirmation prompt with the cluster's
// name.
func (t *terminal) followAdvice(ctx context.Context, command, cause string) {
	GinkgoHelper()
	step := `(?m)^ +(kubectl metastore ` + command + ` .*)$`
	status := t.awaitStatus(ctx, `Cause .*`+regexp.QuoteMeta(cause), step)
	t.run(ctx, regexp.MustCompile(step).FindStringSubmatch(status)[1]+" <<<"+strings.Fields(status)[1])
}
