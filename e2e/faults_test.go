package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// smallQuota is a quota that the specs can exhaust quickly.
const smallQuota = 32 << 20

// withFaultTestSettings configures a cluster for fault tests: fast repairs and a small quota.
func withFaultTestSettings(object *v1alpha1.MetaStoreCluster) {
	object.Spec.Repair = &v1alpha1.RepairSpec{GracePeriod: &metav1.Duration{Duration: 3 * time.Second}}
	object.Spec.Server = &v1alpha1.ServerSpec{QuotaBackendBytes: resource.NewQuantity(smallQuota, resource.BinarySI)}
}

// expectCorruptReplaced corrupts a member's data, and expects the member to be replaced without a failed
// client request.
func (c *cluster) expectCorruptReplaced(ctx context.Context, ordinal, replicas int) {
	GinkgoHelper()
	k := c.startChecker(ctx, "corrupt/", replicas)
	before := c.memberIDs(ctx)
	c.runInDataDir(ctx, ordinal, corruptWAL)
	pod := c.pod(ctx, ordinal)
	Expect(c.env.client.Delete(ctx, &pod)).To(Succeed())
	c.awaitReplaced(ctx, before, ordinal)
	k.expectNoFailure("a corrupt member")
	k.expectAllWatched(ctx)
	k.shutdown()
	c.expectSameData(ctx, replicas)
}

// expectSpaceReclaimed exhausts the quota with the history of a single key. The cluster must accept writes
// again without intervention, and keep its keys.
func (c *cluster) expectSpaceReclaimed(ctx context.Context, replicas int) {
	GinkgoHelper()
	etcd, value := c.serviceClient(ctx), make([]byte, 1<<20)
	_, err := etcd.Put(ctx, "space/kept", "yes")
	Expect(err).NotTo(HaveOccurred())
	for n := 0; err == nil; n++ {
		Expect(n).To(BeNumerically("<", 4*smallQuota>>20), "the quota is not enforced")
		_, _ = rand.Read(value) // random values are incompressible
		_, err = etcd.Put(ctx, "space/history", string(value))
	}
	Expect(errors.Is(err, rpctypes.ErrNoSpace)).To(BeTrue(), "%v", err)
	Eventually(func(ctx context.Context) error {
		_, err := etcd.Put(ctx, "space/history", "short")
		return err
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	object := c.awaitReady(ctx)
	Expect(object.Status.Alarms).To(BeEmpty())
	Expect(meta.IsStatusConditionTrue(object.Status.Conditions, v1alpha1.ConditionStorageHealthy)).To(BeTrue())
	kept, err := etcd.Get(ctx, "space/kept")
	Expect(err).NotTo(HaveOccurred())
	Expect(kept.Kvs).To(HaveLen(1))
	c.expectSameData(ctx, replicas)
}

// memberIDs returns the member IDs by pod name.
func (c *cluster) memberIDs(ctx context.Context) map[string]string {
	GinkgoHelper()
	object, err := c.get(ctx)
	Expect(err).NotTo(HaveOccurred())
	out := map[string]string{}
	for _, m := range object.Status.Members {
		out[m.Name] = m.ID
	}
	return out
}

// requireNodeAccess skips the spec unless the suite can stop nodes and run commands on them. It cannot on
// an existing cluster from KUBECONFIG.
func (e *environment) requireNodeAccess() {
	GinkgoHelper()
	if e.nodeScript == "" {
		Skip("needs access to the nodes (NODE_SH)")
	}
}

// corruptWAL is a shell command that overwrites WAL records before the newest ones.
const corruptWAL = `for f in log/*.log; do dd if=/dev/zero of="$f" bs=512 seek=1 count=8 conv=notrunc status=none; done`

// runInDataDir runs a shell command in a member's data directory on its node, to simulate a disk fault or
// human error.
func (c *cluster) runInDataDir(ctx context.Context, ordinal int, command string) {
	GinkgoHelper()
	dir := c.env.volumePath(ctx, c.key.Namespace, "data-"+c.podName(ordinal))
	c.env.runOnNode(ctx, c.pod(ctx, ordinal).Spec.NodeName, "cd "+dir+"/data; "+command)
}
