package e2e

import (
	"context"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// expectHibernateAndResume pauses the cluster with a pending change, hibernates it, and resumes it. The
// cluster must come back with the same members, all acknowledged writes, and the change.
func (c *cluster) expectHibernateAndResume(ctx context.Context, replicas int) {
	GinkgoHelper()
	w := c.startWriter(c.serviceClient(ctx), "asleep/")
	w.expectProgress(ctx, 50)
	ids, pods := c.memberIDs(ctx), c.podUIDs(ctx)
	By("pausing")
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.Paused = true
		object.Spec.Server.SnapshotCount = ptr.To(int64(20000))
	})
	c.awaitReason(ctx, v1alpha1.ConditionUpToDate, "SpecChanged")
	Expect(c.podUIDs(ctx)).To(Equal(pods))
	w.shutdown()
	By("hibernating")
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Paused, object.Spec.Hibernated = false, true })
	c.awaitReason(ctx, v1alpha1.ConditionReady, "Hibernated")
	Expect(c.podUIDs(ctx)).To(BeEmpty())
	Expect(c.pvcNames(ctx)).To(HaveLen(replicas))
	By("resuming")
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Hibernated = false })
	c.awaitReady(ctx)
	Expect(c.memberIDs(ctx)).To(Equal(ids))
	w.verifyWrites(ctx, c.memberClient(ctx, 0))
	c.expectSameData(ctx, replicas)
}

// awaitReason waits until a condition has one of the given reasons for the latest generation, and returns it.
func (c *cluster) awaitReason(ctx context.Context, condition string, reasons ...string) (reason string) {
	GinkgoHelper()
	Eventually(func(g Gomega, ctx context.Context) {
		object, err := c.get(ctx)
		g.Expect(err).NotTo(HaveOccurred())
		cond := meta.FindStatusCondition(object.Status.Conditions, condition)
		g.Expect(cond).NotTo(BeNil())
		g.Expect(cond.ObservedGeneration).To(Equal(object.Generation))
		g.Expect(cond.Reason).To(BeElementOf(reasons), "%+v", cond)
		reason = cond.Reason
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	return reason
}

// remove deletes the cluster and waits until only its volumes remain.
func (c *cluster) remove(ctx context.Context) {
	GinkgoHelper()
	object, err := c.get(ctx)
	Expect(err).NotTo(HaveOccurred())
	Expect(env.client.Delete(ctx, object)).To(Succeed())
	Eventually(leftovers).WithContext(ctx).WithArguments(c.key.Namespace).WithTimeout(readyTimeout).Should(BeEmpty())
}

// pvcNames returns the names of the namespace's PVCs that are not being deleted.
func (c *cluster) pvcNames(ctx context.Context) []string {
	GinkgoHelper()
	var list corev1.PersistentVolumeClaimList
	Expect(c.env.client.List(ctx, &list, client.InNamespace(c.key.Namespace))).To(Succeed())
	var out []string
	for _, pvc := range list.Items {
		if pvc.DeletionTimestamp == nil {
			out = append(out, pvc.Name)
		}
	}
	return out
}
