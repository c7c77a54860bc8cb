package e2e

import (
	"context"
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("a spec change", Ordered, func() {
	const replicas = 3
	var (
		namespace string
		c         *cluster
		k         *availabilityChecker
	)

	BeforeAll(func(ctx context.Context) {
		namespace = env.createNamespace(ctx)
		c = createCluster(ctx, namespace, "rolls", v1alpha1.EngineRocksDB, replicas)
		c.awaitReady(ctx)
		k = c.startChecker(ctx, "checked/", replicas)
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("rolls out resources, tuning, settings, pod template and probes without a failed request", func(ctx context.Context) {
		old := c.podUIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Resources.Limits[corev1.ResourceMemory] = resource.MustParse("640Mi")
			object.Spec.RocksDB = &v1alpha1.RocksDBSpec{Profile: v1alpha1.RocksDBCustom, BloomBitsPerKey: ptr.To(int32(12))}
			object.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(20000))}
			object.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Metadata: &v1alpha1.PodMetadata{Labels: map[string]string{"team": "a"}},
				Probes: &v1alpha1.ProbesOverlay{Readiness: &v1alpha1.ProbeTiming{FailureThreshold: ptr.To(int32(2))}}}
		})
		tuning := c.awaitReady(ctx).Status.EffectiveTuning
		Expect(tuning.RocksDB.BloomBitsPerKey).To(BeEquivalentTo(12))
		Expect(tuning.ConfirmedBy).To(BeEquivalentTo(replicas), "members that confirm the tuning")
		for name, uid := range c.podUIDs(ctx) {
			Expect(uid).NotTo(Equal(old[name]), "pod %s was not restarted", name)
		}
		k.expectNoFailure("a rolling restart")
		k.expectAllWatched(ctx)
	}, NodeTimeout(5*time.Minute))

	It("to an image that cannot be pulled stalls at one member, and can be reverted immediately", func(ctx context.Context) {
		ids := c.memberIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Image = "metastore.invalid/metastore:none" })
		c.awaitReason(ctx, v1alpha1.ConditionStalled, "PodRefused")
		object, err := c.get(ctx)
		Expect(err).NotTo(HaveOccurred())
		Expect(object.Status.ReadyReplicas).To(BeEquivalentTo(replicas - 1))
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Image = env.serverImage })
		c.awaitReady(ctx)
		Expect(c.memberIDs(ctx)).To(Equal(ids))
		k.expectNoFailure("an image that cannot be pulled")
	}, NodeTimeout(readyTimeout))

	It("to another storage class migrates one member at a time without a failed request", func(ctx context.Context) {
		k.shutdown()
		// The clients use the Service, because a new member starts as a learner and does not serve clients
		// that connect to it by name.
		k := c.startChecker(ctx, "moved/", 0)
		class := env.cloneDefaultStorageClass(ctx)
		before := c.memberIDs(ctx)
		kept := putKeys(ctx, c.serviceClient(ctx), "kept/")
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Storage.StorageClassName = &class })
		c.awaitAllMembersReplaced(ctx, replicas)
		c.awaitReplaced(ctx, before, 0, 1, 2)
		for ordinal := range replicas {
			var pvc corev1.PersistentVolumeClaim
			Expect(env.client.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "data-" + c.podName(ordinal)}, &pvc)).To(Succeed())
			Expect(pvc.Spec.StorageClassName).To(HaveValue(Equal(class)), "the PVC of member %d", ordinal)
		}
		k.expectNoFailure("another storage class")
		k.expectAllWatched(ctx)
		k.shutdown()
		got, _ := readKeys(ctx, c.serviceClient(ctx), "kept/")
		Expect(got).To(Equal(kept))
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(3*readyTimeout))
})

// cloneDefaultStorageClass creates a copy of the default storage class and returns its name.
func (e *environment) cloneDefaultStorageClass(ctx context.Context) string {
	GinkgoHelper()
	var classes storagev1.StorageClassList
	Expect(e.client.List(ctx, &classes)).To(Succeed())
	for i := range classes.Items {
		class := &classes.Items[i]
		if class.Annotations["storageclass.kubernetes.io/is-default-class"] != "true" {
			continue
		}
		class.ObjectMeta = metav1.ObjectMeta{GenerateName: "e2e-"}
		Expect(e.client.Create(ctx, class)).To(Succeed())
		DeferCleanup(func(ctx context.Context) { Expect(e.client.Delete(ctx, class)).To(Succeed()) })
		return class.Name
	}
	Fail("no storage class is the default")
	return ""
}

// awaitAllMembersReplaced waits until all members have new IDs. It fails if more than one voter is ever
// missing.
func (c *cluster) awaitAllMembersReplaced(ctx context.Context, replicas int) {
	GinkgoHelper()
	etcd := c.serviceClient(ctx)
	list, err := etcd.MemberList(ctx)
	Expect(err).NotTo(HaveOccurred())
	old := map[uint64]bool{}
	for _, m := range list.Members {
		old[m.ID] = true
	}
	Expect(old).To(HaveLen(replicas))
	Eventually(func(g Gomega, ctx context.Context) {
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		list, err := etcd.MemberList(requestCtx)
		g.Expect(err).NotTo(HaveOccurred())
		voters, moved := 0, 0
		for _, m := range list.Members {
			if m.IsLearner {
				continue
			}
			voters++
			if !old[m.ID] {
				moved++
			}
		}
		if voters < replicas-1 || len(list.Members) > replicas {
			StopTrying(fmt.Sprintf("%d members are being replaced at once: %v", 1+replicas-voters, list.Members)).Now()
		}
		g.Expect(moved).To(Equal(replicas))
	}).WithContext(ctx).WithTimeout(2 * readyTimeout).Should(Succeed())
}

// edit changes the spec as `kubectl edit` does.
func (c *cluster) edit(ctx context.Context, change func(*v1alpha1.MetaStoreCluster)) {
	GinkgoHelper()
	object, err := c.get(ctx)
	Expect(err).NotTo(HaveOccurred())
	base := object.DeepCopy()
	change(object)
	Expect(env.client.Patch(ctx, object, client.MergeFrom(base))).To(Succeed())
}

// podUIDs returns the pods' UIDs by name, which distinguish a pod from its replacement.
func (c *cluster) podUIDs(ctx context.Context) map[string]types.UID {
	GinkgoHelper()
	pods, err := c.pods(ctx)
	Expect(err).NotTo(HaveOccurred())
	out := map[string]types.UID{}
	for _, pod := range pods {
		out[pod.Name] = pod.UID
	}
	return out
}
