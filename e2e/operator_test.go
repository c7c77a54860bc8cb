package e2e

import (
	"context"
	"fmt"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// These specs check how failures and upgrades of the operator affect clusters.
var _ = Describe("the operator", Ordered, Serial, func() {
	const replicas = 3
	var (
		namespace string
		c         *cluster
	)

	BeforeAll(func(ctx context.Context) {
		namespace = env.createNamespace(ctx)
		c = createCluster(ctx, namespace, "kept", v1alpha1.EngineRocksDB, replicas, withFaultTestSettings)
		c.awaitReady(ctx)
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("is not needed for a leader failover, and repairs the loss when it returns", func(ctx context.Context) {
		w := c.startWriter(c.serviceClient(ctx), "alone/")
		w.expectProgress(ctx, 20)
		env.scaleOperator(ctx, 0)
		DeferCleanup(func(ctx context.Context) { env.scaleOperator(ctx, env.operatorReplicas) })

		before := c.memberIDs(ctx)
		leader := c.leader(ctx)
		pod := c.pod(ctx, leader)
		By("deleting the leader " + pod.Name + " with its volume")
		pvc := &corev1.PersistentVolumeClaim{}
		Expect(env.client.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "data-" + pod.Name}, pvc)).To(Succeed())
		Expect(env.client.Delete(ctx, pvc)).To(Succeed())
		Expect(env.client.Delete(ctx, &pod, client.GracePeriodSeconds(0))).To(Succeed())
		w.expectProgress(ctx, 50)

		env.scaleOperator(ctx, 1)
		c.awaitReplaced(ctx, before, leader)
		w.expectProgress(ctx, 20)
		w.verifyWrites(ctx, c.memberClient(ctx, leader))
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(2*readyTimeout))

	It("fails over when the leading one of two replicas is killed", func(ctx context.Context) {
		env.scaleOperator(ctx, 2)
		DeferCleanup(func(ctx context.Context) { env.scaleOperator(ctx, env.operatorReplicas) })
		holder := env.leaderPod(ctx)
		By("killing " + holder)
		pod := &corev1.Pod{}
		pod.Namespace, pod.Name = env.operator.Namespace, holder
		Expect(env.client.Delete(ctx, pod, client.GracePeriodSeconds(0))).To(Succeed())
		old := c.podUIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Server.SnapshotCount = ptr.To(int64(20000)) })
		c.awaitReady(ctx)
		for name, uid := range c.podUIDs(ctx) {
			Expect(uid).NotTo(Equal(old[name]), "pod %s was not restarted", name)
		}
		Expect(env.leaderPod(ctx)).NotTo(Equal(holder))
	}, NodeTimeout(2*readyTimeout))

	It("is upgraded without restarting a member", func(ctx context.Context) {
		By("using the operator's default image")
		pods := c.podUIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Image = "" })
		c.awaitReady(ctx)
		set := c.statefulSet(ctx)
		var deployment appsv1.Deployment
		Expect(env.client.Get(ctx, env.operator, &deployment)).To(Succeed())
		args := deployment.Spec.Template.Spec.Containers[0].Args
		upgraded := deployment.DeepCopy()
		upgraded.Spec.Template.Spec.Containers[0].Args = append(append([]string{}, args...),
			"--server-image=metastore.invalid/metastore:99.0.0")
		Expect(env.client.Patch(ctx, upgraded, client.MergeFrom(&deployment))).To(Succeed())
		DeferCleanup(func(ctx context.Context) {
			base := upgraded.DeepCopy()
			upgraded.Spec.Template.Spec.Containers[0].Args = args
			Expect(env.client.Patch(ctx, upgraded, client.MergeFrom(base))).To(Succeed())
			env.awaitOperatorRollout(ctx)
		})
		env.awaitOperatorRollout(ctx)
		By("having the new operator reconcile")
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.DeletionPolicy = v1alpha1.DeletionRetain })
		c.awaitReady(ctx)
		Expect(c.podUIDs(ctx)).To(Equal(pods))
		Expect(c.statefulSet(ctx).Generation).To(Equal(set.Generation), "the StatefulSet was changed")
	}, NodeTimeout(readyTimeout))
})

func (e *environment) awaitOperatorRollout(ctx context.Context) {
	GinkgoHelper()
	_, err := e.runKubectl(ctx, "", "-n", e.operator.Namespace, "rollout", "status", "deployment/"+e.operator.Name, "--timeout=120s")
	Expect(err).NotTo(HaveOccurred())
}

// leaderPod returns the name of the operator pod that holds the leader election Lease.
func (e *environment) leaderPod(ctx context.Context) string {
	GinkgoHelper()
	var name string
	Eventually(func(g Gomega, ctx context.Context) {
		var lease coordinationv1.Lease
		g.Expect(e.client.Get(ctx, client.ObjectKey{Namespace: e.operator.Namespace, Name: "metastore-operator.metastore.io"}, &lease)).
			To(Succeed())
		name, _, _ = strings.Cut(ptr.Deref(lease.Spec.HolderIdentity, ""), "_")
		g.Expect(name).NotTo(BeEmpty())
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
	return name
}

// leader waits until the status names a leader, and returns its ordinal. The status names none during
// an election, or after the members were too slow to respond.
func (c *cluster) leader(ctx context.Context) (ordinal int) {
	GinkgoHelper()
	Eventually(func(ctx context.Context) error {
		object, err := c.get(ctx)
		if err != nil {
			return err
		}
		for ordinal = range int(object.Spec.Replicas) {
			if object.Status.Leader == c.podName(ordinal) {
				return nil
			}
		}
		return fmt.Errorf("the leader in the status is %q", object.Status.Leader)
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
	return ordinal
}

func (c *cluster) statefulSet(ctx context.Context) *appsv1.StatefulSet {
	GinkgoHelper()
	set := &appsv1.StatefulSet{}
	Expect(c.env.client.Get(ctx, c.key, set)).To(Succeed())
	return set
}
