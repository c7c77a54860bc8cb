package e2e

import (
	"context"
	"slices"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// outageKey is the label on the three nodes that run the members of these specs. It is also the taint on the
// node that is stopped, drained and deleted.
const outageKey = "e2e.metastore.io/outages"

// These clusters lose one of their three nodes. The taint keeps the pods of other specs off that node, so
// these specs can run in parallel with them.
var _ = Describe("clusters with a node outage", Ordered, func() {
	const replicas = 3
	var (
		namespace, node string
		c, inMemory     *cluster
	)
	onThreeNodes := func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{
			NodeSelector: map[string]string{outageKey: ""},
			Tolerations:  []corev1.Toleration{{Key: outageKey, Operator: corev1.TolerationOpExists}},
		}}
	}

	BeforeAll(func(ctx context.Context) {
		env.requireNodeAccess()
		namespace, node = env.createNamespace(ctx), env.outageNode(ctx)
		c = createCluster(ctx, namespace, "lossy", v1alpha1.EngineRocksDB, replicas, withFaultTestSettings, onThreeNodes)
		inMemory = createCluster(ctx, namespace, "memory", v1alpha1.EngineMemory, replicas, withFaultTestSettings, onThreeNodes)
		c.awaitReady(ctx)
		inMemory.awaitReady(ctx)
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("survive a power failure on both engines, and their members rejoin", func(ctx context.Context) {
		both := []*cluster{c, inMemory}
		var writers []*writer
		for _, one := range both {
			one.memberOn(ctx, node) // fails if the node has no member
			w := one.startWriter(one.serviceClient(ctx), "power/")
			w.expectProgress(ctx, 20)
			writers = append(writers, w)
		}

		By("powering off " + node)
		env.power(ctx, "stop", node)
		DeferCleanup(func(ctx context.Context) { env.power(ctx, "start", node) })
		Eventually(env.nodeReady).WithContext(ctx).WithArguments(node).WithTimeout(nodeTimeout).Should(BeFalse())
		for _, w := range writers {
			w.expectProgress(ctx, 50)
		}

		By("starting " + node)
		env.power(ctx, "start", node)
		Eventually(env.nodeReady).WithContext(ctx).WithArguments(node).WithTimeout(nodeTimeout).Should(BeTrue())
		for i, one := range both {
			one.awaitReady(ctx)
			writers[i].verifyWrites(ctx, one.serviceClient(ctx))
			one.expectSameData(ctx, replicas)
		}
		object, err := inMemory.get(ctx)
		Expect(err).NotTo(HaveOccurred())
		Expect(env.client.Delete(ctx, object)).To(Succeed())
	}, NodeTimeout(10*time.Minute))

	It("survive a node drain without a failed request", func(ctx context.Context) {
		k := c.startChecker(ctx, "drain/", replicas)
		k.expectRequests(ctx, 200)
		ids := c.memberIDs(ctx)
		c.memberOn(ctx, node) // fails if the node has no member
		DeferCleanup(func(ctx context.Context) {
			_, err := env.runKubectl(ctx, "", "uncordon", node)
			Expect(err).NotTo(HaveOccurred())
		})
		_, err := env.runKubectl(ctx, "", "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=180s")
		Expect(err).NotTo(HaveOccurred())
		k.expectRequests(ctx, 200)
		_, err = env.runKubectl(ctx, "", "uncordon", node)
		Expect(err).NotTo(HaveOccurred())
		c.awaitReady(ctx)
		Expect(c.memberIDs(ctx)).To(Equal(ids), "a drain must not replace a member")
		k.expectNoFailure("a node drained")
		k.expectAllWatched(ctx)
		k.shutdown()
	}, NodeTimeout(2*readyTimeout))

	It("replace the member of a permanently lost node", func(ctx context.Context) {
		w := c.startWriter(c.serviceClient(ctx), "node/")
		w.expectProgress(ctx, 20)
		before, ordinal := c.memberIDs(ctx), c.memberOn(ctx, node)
		env.power(ctx, "stop", node)
		DeferCleanup(func(ctx context.Context) {
			env.power(ctx, "start", node)
			Eventually(env.nodeReady).WithContext(ctx).WithArguments(node).WithTimeout(nodeTimeout).Should(BeTrue())
		})
		By("deleting the Node object to declare the loss permanent")
		Expect(env.client.Delete(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}})).To(Succeed())
		c.awaitReplaced(ctx, before, ordinal)
		Expect(c.pod(ctx, ordinal).Spec.NodeName).NotTo(Equal(node))
		w.expectProgress(ctx, 20)
		w.verifyWrites(ctx, c.memberClient(ctx, ordinal))
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(2*readyTimeout))
})

// reserveOutageNode taints a node before any spec runs. It does nothing with fewer than four nodes, because
// the other specs need three.
func (e *environment) reserveOutageNode(ctx context.Context) {
	GinkgoHelper()
	var nodes corev1.NodeList
	Expect(e.client.List(ctx, &nodes)).To(Succeed())
	var workers []string
	for _, n := range nodes.Items {
		if !slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key != outageKey }) {
			workers = append(workers, n.Name)
		}
	}
	if e.nodeScript == "" || len(workers) < 4 {
		return
	}
	slices.Sort(workers)
	last := workers[len(workers)-3:]
	_, err := e.runKubectl(ctx, "", "label", "--overwrite", "nodes", last[0], last[1], last[2], outageKey+"=")
	Expect(err).NotTo(HaveOccurred())
	_, err = e.runKubectl(ctx, "", "taint", "--overwrite", "nodes", last[2], outageKey+"=:NoExecute")
	Expect(err).NotTo(HaveOccurred())
}

// outageNode returns the name of the node that reserveOutageNode tainted.
func (e *environment) outageNode(ctx context.Context) string {
	GinkgoHelper()
	var nodes corev1.NodeList
	Expect(e.client.List(ctx, &nodes)).To(Succeed())
	for _, n := range nodes.Items {
		if slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == outageKey }) {
			return n.Name
		}
	}
	Fail("no node is reserved for outages: these specs need four nodes")
	return ""
}

// memberOn returns the ordinal of the member that runs on a node.
func (c *cluster) memberOn(ctx context.Context, node string) int {
	GinkgoHelper()
	pods, err := c.pods(ctx)
	Expect(err).NotTo(HaveOccurred())
	ordinal := slices.IndexFunc(pods, func(pod corev1.Pod) bool { return pod.Spec.NodeName == node })
	Expect(ordinal).NotTo(Equal(-1), "%s has no member on %s", c.key.Name, node)
	return ordinal
}
