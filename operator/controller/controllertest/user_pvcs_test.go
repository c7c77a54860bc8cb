package controllertest

import (
	"context"
	"maps"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/api/v1alpha1"
)

// createPVCs creates PVCs as a user would, and returns their UIDs.
func (f *fixture) createPVCs(labels map[string]string, names ...string) map[string]types.UID {
	created := map[string]types.UID{}
	for _, name := range names {
		pvc := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name, Labels: labels},
			Spec: corev1.PersistentVolumeClaimSpec{
				StorageClassName: ptr.To("grows"), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
				Resources: corev1.VolumeResourceRequirements{
					Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
				},
			},
		}
		Expect(kube.Create(f.ctx, pvc)).To(Succeed())
		created[name] = pvc.UID
	}
	return created
}

var _ = Describe("A PVC that a user creates before the cluster", func() {
	// Helm charts and Argo CD label objects like this.
	chart := map[string]string{"app.kubernetes.io/name": "storage", "app.kubernetes.io/instance": "team-a"}

	It("belongs to its member even without a pod, regardless of its labels", func(ctx SpecContext) {
		f := newFixture(ctx)
		created := f.createPVCs(chart, "data-x-0", "data-x-2")
		maps.Copy(created, f.createPVCs(nil, "data-x-1"))
		f.useArtifact(fakeArtifact{})
		f.startOperator()
		f.create(3)
		f.awaitReady()
		ids, before := f.memberIDs(), len(f.fake.ChangeLog())

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		f.awaitReason(v1alpha1.ReasonHibernated)
		Expect(f.pods()).To(BeEmpty())
		Expect(f.pvcs()).To(HaveLen(3))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		f.awaitReady()
		Expect(f.memberIDs()).To(Equal(ids))
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
		for name, uid := range created {
			Expect(f.pvcs()[name].UID).To(Equal(uid))
		}

		f.createRestore(v1alpha1.RestoreInPlace)
		f.awaitRestore(v1alpha1.ConditionComplete)
		f.awaitReady()
		Expect(f.pvcs()["data-x-0"].Annotations[annotationRequests]).To(HavePrefix("restore/r/"))
	})

	It("is cleaned up when a hibernated cluster resumes with fewer members, and the operator created the first PVC", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.createPVCs(chart, "data-x-1", "data-x-2")
		f.startOperator()
		f.create(3)
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		f.awaitReason(v1alpha1.ReasonHibernated)
		Eventually(f.pods).WithTimeout(waitTimeout).Should(BeEmpty())
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated, c.Spec.Replicas = false, 1 })
		f.awaitReady()
		Expect(f.pods()).To(HaveLen(1))
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(HaveLen(1))
	})

	It("is not looked up repeatedly while a hibernated cluster has all its PVCs", func(ctx SpecContext) {
		f := newFixture(ctx)
		stop := f.startOperator()
		f.create(1)
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		f.awaitReason(v1alpha1.ReasonHibernated)
		stop()
		var fetched []string
		live := interceptor.NewClient(kube, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
				if _, ok := o.(*corev1.PersistentVolumeClaim); ok {
					fetched = append(fetched, key.Name)
				}
				return c.Get(ctx, key, o, opts...)
			},
		})
		_, err := f.reconciler(kube, live, f.fake).Reconcile(ctx, request(f))
		Expect(err).NotTo(HaveOccurred())
		Expect(fetched).To(BeEmpty())
	})

	It("loses its backup finalizer once its cluster is gone", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.createPVCs(chart, "data-x-0")
		stop := f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.DeletionPolicy = v1alpha1.DeletionBackup
			c.Spec.DeletionBackup = &v1alpha1.BackupSettings{Destination: f.createBackupPVC("backups")}
		})
		f.awaitReady()
		Expect(f.pvcs()["data-x-0"].Finalizers).To(ContainElement(v1alpha1.FinalizerBackup))
		stop()
		patchObject(ctx, f.cluster(), func(c *v1alpha1.MetaStoreCluster) { c.Finalizers = nil })
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(func() []string {
			_, err := f.reconciler(kube, kube, f.fake).Reconcile(ctx, request(f))
			Expect(err).NotTo(HaveOccurred())
			return f.pvcs()["data-x-0"].Finalizers
		}).WithTimeout(waitTimeout).ShouldNot(ContainElement(v1alpha1.FinalizerBackup))
	})

	It("is kept when a cluster that never used it is deleted", func(ctx SpecContext) {
		f := newFixture(ctx)
		created := f.createPVCs(chart, "data-x-0")
		f.startOperator()
		f.create(1, bootstrapFrom("never"), func(c *v1alpha1.MetaStoreCluster) { c.Spec.DeletionPolicy = v1alpha1.DeletionDelete })
		f.awaitReason(v1alpha1.ReasonAwaitingRestore)
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		Consistently(func() types.UID { return f.pvcs()["data-x-0"].UID }).WithTimeout(2 * time.Second).Should(Equal(created["data-x-0"]))
		Expect(f.pvcs()["data-x-0"].OwnerReferences).To(BeEmpty())
	})
})
