package controllertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A cluster's policy", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(ctx)
	})

	It("leaves a paused cluster unchanged, and continues when it is unpaused", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused, c.Spec.Replicas = true, 3 })
		f.awaitReason(v1alpha1.ReasonPaused, "MembersMissing")
		Expect(meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionReconciling)).To(BeNil())
		before := len(f.fake.ChangeLog())
		Consistently(f.fake.ChangeLog).WithTimeout(time.Second).Should(HaveLen(before))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = false })
		f.awaitReady()
	})

	It("resumes a hibernated cluster with its previous pod template while the new spec is invalid", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		before := f.pods()["x-0"]
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Resources = &v1alpha1.MemberResources{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("128Mi")}}
			c.Spec.Server = &v1alpha1.ServerSpec{QuotaBackendBytes: ptr.To(resource.MustParse("512Mi"))}
			c.Spec.Hibernated = true
		})
		Eventually(f.pods).WithTimeout(waitTimeout).Should(BeEmpty())
		Eventually(f.condition).WithArguments(v1alpha1.ConditionConfigValid).WithTimeout(waitTimeout).Should(HavePrefix("False"))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		Eventually(f.pods).WithTimeout(waitTimeout).Should(HaveKey("x-0"))
		Expect(f.pods()["x-0"].Spec.Containers[0].Resources).To(Equal(before.Spec.Containers[0].Resources))
	})

	It("deletes the volumes with the cluster only if the deletion policy is Delete", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withVolumeDeletion)
		f.awaitReady()
		Expect(f.cluster().Finalizers).To(ContainElement(v1alpha1.FinalizerBackup))
		Expect(volumeOwners(f)).To(BeEmpty(), "foreground deletion would delete the volumes immediately")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.DeletionPolicy = v1alpha1.DeletionRetain })
		Eventually(func() []string { return f.cluster().Finalizers }).WithTimeout(waitTimeout).Should(BeEmpty())
		f.edit(withVolumeDeletion)
		Eventually(func() []string { return f.cluster().Finalizers }).WithTimeout(waitTimeout).ShouldNot(BeEmpty())
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(BeEmpty())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	DescribeTable("keeps the volumes if the latest deletion policy is Retain", func(ctx SpecContext, how metav1.DeletionPropagation) {
		f.ctx = ctx
		stop := f.startOperator()
		f.create(1, withVolumeDeletion)
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = true })
		f.awaitReason(v1alpha1.ReasonPaused)
		stop()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.DeletionPolicy = v1alpha1.DeletionRetain })
		Expect(kube.Delete(ctx, f.cluster(), client.PropagationPolicy(how))).To(Succeed())
		f.startOperator()
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		Consistently(f.pvcs).WithTimeout(time.Second).Should(HaveKeyWithValue("data-x-0", HaveField("DeletionTimestamp", BeNil())))
	},
		Entry("in the background", metav1.DeletePropagationBackground),
		Entry("in the foreground", metav1.DeletePropagationForeground),
	)

	It("keeps the volumes of pods that outlive the cluster", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withVolumeDeletion)
		f.awaitReady()
		Expect(kube.Delete(ctx, f.cluster(), client.PropagationPolicy(metav1.DeletePropagationOrphan))).To(Succeed())
		f.awaitClusterGone()
		Consistently(f.pvcs).WithTimeout(time.Second).Should(HaveKeyWithValue("data-x-0", HaveField("DeletionTimestamp", BeNil())))
		Expect(f.pods()).To(HaveKey("x-0"))
	})

	It("deletes a cluster that never served along with its namespace", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.fake.SetErrorHook(func(string) error { return errors.New("no route to host") })
		f.create(1, withVolumeDeletion, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("missing") })
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(HaveLen(1))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = true })
		Expect(kube.Delete(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.namespace}})).To(Succeed())
		f.awaitClusterGone()
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	It("waits minReadySeconds between restarts", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{MinReadySeconds: new(int32(2))}
		})
		f.awaitReady()
		// Use a watch, because polling could miss a short wait.
		reports, err := kube.Watch(ctx, &v1alpha1.MetaStoreClusterList{}, client.InNamespace(f.namespace))
		Expect(err).NotTo(HaveOccurred())
		defer reports.Stop()
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: new(int64(5000))}
		})
		step := func(e watch.Event) string {
			if o := e.Object.(*v1alpha1.MetaStoreCluster).Status.Operation; o != nil {
				return o.Step
			}
			return ""
		}
		Eventually(reports.ResultChan()).WithTimeout(waitTimeout).WithPolling(time.Millisecond).
			Should(Receive(WithTransform(step, Equal("MinReadySeconds"))))
		f.awaitReady()
		var readyAt []time.Time
		for _, p := range f.pods() {
			readyAt = append(readyAt, readyCondition(&p).LastTransitionTime.Time)
		}
		slices.SortFunc(readyAt, time.Time.Compare)
		// Timestamps have a resolution of one second.
		Expect(readyAt[1].Sub(readyAt[0])).To(BeNumerically(">=", 2*time.Second))
		Expect(readyAt[2].Sub(readyAt[1])).To(BeNumerically(">=", 2*time.Second))
	})
})

func withVolumeDeletion(c *v1alpha1.MetaStoreCluster) {
	c.Spec.DeletionPolicy = v1alpha1.DeletionDelete
}

// awaitClusterGone waits until the MetaStoreCluster is deleted.
func (f *fixture) awaitClusterGone() {
	GinkgoHelper()
	Eventually(func() bool { return apierrors.IsNotFound(kube.Get(f.ctx, f.key(), &v1alpha1.MetaStoreCluster{})) }).
		WithTimeout(waitTimeout).Should(BeTrue(), func() string { return fmt.Sprintf("%v", f.events.all()) })
}

// volumeOwners returns the owner references of the first member's PVC.
func volumeOwners(f *fixture) []metav1.OwnerReference {
	return f.pvcs()["data-x-0"].OwnerReferences
}

// awaitReason waits until the Ready condition has one of the given reasons.
func (f *fixture) awaitReason(reasons ...string) {
	GinkgoHelper()
	Eventually(func(context.Context) string {
		c := f.cluster()
		ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReady)
		if ready == nil || ready.ObservedGeneration != c.Generation {
			return ""
		}
		return ready.Reason
	}).WithContext(f.ctx).WithTimeout(waitTimeout).Should(BeElementOf(reasons), func() string {
		return "events " + strings.Join(f.events.all(), "\n")
	})
}
