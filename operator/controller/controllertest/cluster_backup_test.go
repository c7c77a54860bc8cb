package controllertest

import (
	"fmt"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// bucketBackupSettings returns the settings of a backup to a bucket.
func bucketBackupSettings() *v1alpha1.BackupSettings {
	var s v1alpha1.MetaStoreBackupSpec
	toBucket(&s)
	s.BackoffLimit = ptr.To(int32(0))
	return &s.BackupSettings
}

func withFinalBackup(c *v1alpha1.MetaStoreCluster) {
	c.Spec.DeletionPolicy, c.Spec.DeletionBackup = v1alpha1.DeletionBackup, bucketBackupSettings()
}

// newClusterWithBackups starts all controllers and creates a Ready cluster.
func newClusterWithBackups(ctx SpecContext, change func(*v1alpha1.MetaStoreCluster)) *backupFixture {
	GinkgoHelper()
	f := newBackupFixture(ctx)
	f.createSecret("s3", v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey)
	f.start()
	f.startOperator()
	f.create(1, change)
	f.awaitReady()
	return f
}

func failDestinationFull(verb string) string {
	return map[string]string{"take": "DestinationFull"}[verb]
}
func neverFail(string) string { return "" }

var _ = Describe("A cluster with a final backup", func() {
	It("is kept while the backup fails, and is deleted with its volumes once it succeeds", happyPath, func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, withFinalBackup)
		Expect(f.cluster().Finalizers).To(ContainElement(v1alpha1.FinalizerBackup))
		Expect(f.pvcs()["data-x-0"].OwnerReferences).To(BeEmpty())
		f.store.setHooks(failDestinationFull, nil)
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		f.awaitStalled(v1alpha1.ReasonFinalBackupFailed, "deletion is blocked because the final backup x-final-")
		Expect(f.pods()).To(HaveKey("x-0"))
		By("retrying the backup")
		f.store.setHooks(neverFail, nil)
		for _, b := range f.listBackups() {
			Expect(kube.Delete(ctx, &b)).To(Succeed())
		}
		f.awaitClusterGone()
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(BeEmpty())
		list := f.listBackups()
		Expect(list).To(HaveLen(1))
		Expect(outcomeOf(&list[0])).To(Equal(backup.OutcomeComplete))
		Expect(f.store.artifacts).To(HaveLen(1))
	})

	It("is kept if the PVC that holds its only backup is deleted", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, func(c *v1alpha1.MetaStoreCluster) {
			withFinalBackup(c)
			c.Spec.DeletionBackup.Destination = pvcDestination("backups", true)
		})
		pvc := f.deletePVCDuringBackup(func() { Expect(kube.Delete(ctx, f.cluster())).To(Succeed()) })
		f.awaitStalled(v1alpha1.ReasonFinalBackupFailed, "deletion is blocked because the final backup x-final-")
		Expect(f.condition(v1alpha1.ConditionReady)).To(ContainSubstring("PVC backups was deleted, and the backup with it"))
		Expect(f.pvcs()["data-x-0"].DeletionTimestamp).To(BeNil())
		By("retrying after the PVC is gone, because no backup starts on a terminating PVC")
		Eventually(kube.Get).WithArguments(ctx, client.ObjectKeyFromObject(pvc), pvc).WithTimeout(waitTimeout).
			Should(MatchError(apierrors.IsNotFound, "IsNotFound"))
		Expect(kube.Delete(ctx, &f.listBackups()[0])).To(Succeed())
		f.awaitClusterGone()
	})

	It("is backed up again after writes to another keyspace", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, withFinalBackup)
		f.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.listBackups).WithTimeout(waitTimeout).Should(HaveLen(1))
		f.fake.WriteNonDefaultKeyspace()
		f.store.setHooks(nil, func(string) bool { return false })
		f.awaitClusterGone()
		Expect(f.listBackups()).To(HaveLen(2))
	})

	It("keeps its volumes when its namespace is deleted, and reports how to proceed", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, withFinalBackup)
		Eventually(func() []string {
			return f.pvcs()["data-x-0"].Finalizers
		}).WithTimeout(waitTimeout).Should(ContainElement(v1alpha1.FinalizerBackup))
		Expect(kube.Delete(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.namespace}})).To(Succeed())
		f.awaitStalled(v1alpha1.ReasonNamespaceDeleted, "cannot take the final backup because the namespace is being deleted")
		Eventually(f.pods).WithTimeout(waitTimeout).Should(BeEmpty())
		Expect(f.pvcs()).To(HaveKey("data-x-0"))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.DeletionPolicy = v1alpha1.DeletionDelete })
		f.awaitClusterGone()
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	It("keeps its volumes during foreground deletion", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, withFinalBackup)
		f.store.setHooks(failDestinationFull, nil)
		Expect(kube.Delete(ctx, f.cluster(), client.PropagationPolicy(metav1.DeletePropagationForeground))).To(Succeed())
		f.awaitStalled(v1alpha1.ReasonFinalBackupFailed, "deletion is blocked because no member is running to take the final backup from")
		Expect(f.pvcs()["data-x-0"].DeletionTimestamp).To(BeNil())
	})
})

// deletePVCDuringBackup deletes the destination PVC while a backup is writing to it.
func (f *backupFixture) deletePVCDuringBackup(begin func()) *corev1.PersistentVolumeClaim {
	GinkgoHelper()
	f.store.setHooks(nil, func(verb string) bool { return verb == "take" })
	begin()
	Eventually(func() []corev1.Pod {
		pods := &corev1.PodList{}
		Expect(kube.List(f.ctx, pods, client.InNamespace(f.namespace), client.HasLabels{batchv1.JobNameLabel})).To(Succeed())
		return pods.Items
	}).WithTimeout(waitTimeout).Should(ContainElement(HaveField("Status.Phase", corev1.PodRunning)))
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "backups"}}
	Expect(kube.Delete(f.ctx, pvc)).To(Succeed())
	f.store.setHooks(nil, func(string) bool { return false })
	return pvc
}

var _ = Describe("A cluster with a pre-update backup", func() {
	It("keeps its image while the backup is running or has failed", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: bucketBackupSettings()}
		})
		image := func() string { return f.pods()["x-0"].Spec.Containers[0].Image }
		old := image()
		By("skipping the backup for other changes")
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(7000))}
		})
		f.awaitReady()
		Expect(f.listBackups()).To(BeEmpty())
		By("failing")
		f.store.setHooks(failDestinationFull, nil)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:2" })
		f.awaitStalled(v1alpha1.ReasonPreUpdateBackupFailed, "the image update is blocked because backup x-pre-update-")
		Expect(image()).To(Equal(old))
		By("running the backup again")
		f.store.setHooks(neverFail, func(verb string) bool { return verb == "take" })
		for _, b := range f.listBackups() {
			Expect(kube.Delete(ctx, &b)).To(Succeed())
		}
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(HaveLen(1))
		Expect(image()).To(Equal(old))
		f.store.setHooks(nil, func(string) bool { return false })
		f.awaitReady()
		Expect(image()).To(Equal("registry.test/metastore:2"))
		Eventually(func() *v1alpha1.LastBackupStatus { return f.cluster().Status.LastBackup }).WithTimeout(waitTimeout).Should(
			HaveField("Revision", BeEquivalentTo(42)))
		Expect(f.metric("metastore_operator_last_backup_size_bytes", "cluster")).To(Equal(map[string]float64{"x": 100}))
		f.expectNothingWritten()
	})
})

var _ = Describe("A cluster whose image changes during hibernation", func() {
	DescribeTable("resumes with the old image, and is backed up before the update", func(ctx SpecContext, size string) {
		f := newClusterWithBackups(ctx, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: bucketBackupSettings()}
		})
		image := func() string { return f.pods()["x-0"].Spec.Containers[0].Image }
		old := image()
		f.store.setHooks(failDestinationFull, nil)
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Hibernated, c.Spec.Image, c.Spec.Storage.Size = true, "registry.test/metastore:2", resource.MustParse(size)
		})
		f.awaitReason(v1alpha1.ReasonHibernated)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		f.awaitStalled(v1alpha1.ReasonPreUpdateBackupFailed, "the image update is blocked because backup x-pre-update-")
		Expect(image()).To(Equal(old))
		f.store.setHooks(neverFail, nil)
		Expect(kube.Delete(ctx, &f.listBackups()[0])).To(Succeed())
		f.awaitReady()
		Expect(image()).To(Equal("registry.test/metastore:2"))
	},
		Entry("from its StatefulSet", "1Gi"),
		Entry("from a new StatefulSet, because its volumes are also expanded", "2Gi"),
	)
})

var _ = Describe("A cluster with schedules", func() {
	It("reports whether its backups are current", func(ctx SpecContext) {
		f := newClusterWithBackups(ctx, func(*v1alpha1.MetaStoreCluster) {})
		Expect(meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)).To(BeNil())
		Expect(kube.Status().Patch(ctx, f.cluster(), client.RawPatch("application/merge-patch+json", []byte(
			`{"status":{"lastBackup":{"name":"from-the-future","completedAt":"2099-01-01T00:00:00Z","revision":1}}}`)))).To(Succeed())
		s := &v1alpha1.MetaStoreBackupSchedule{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: f.namespace, Name: "s", Annotations: map[string]string{v1alpha1.AnnotationBackupNow: "a"},
			},
			Spec: v1alpha1.MetaStoreBackupScheduleSpec{Schedule: "0 0 1 1 *",
				Template: v1alpha1.BackupTemplate{Spec: v1alpha1.MetaStoreBackupSpec{
					ClusterRef: v1alpha1.ClusterRef{Name: f.name}, BackupSettings: *bucketBackupSettings(),
				}}},
		}
		Expect(kube.Create(ctx, s)).To(Succeed())
		f.awaitBackupCurrent(metav1.ConditionTrue, "Current")
		Expect(f.cluster().Status.LastBackup.Name).To(HavePrefix("s-now-"))
		s.Spec.Schedule = "99 * * * *"
		Expect(kube.Patch(ctx, s, client.RawPatch("application/merge-patch+json", []byte(`{"spec":{"schedule":"99 * * * *"}}`)))).
			To(Succeed())
		f.awaitBackupCurrent(metav1.ConditionFalse, "ScheduleInvalid")
		Expect(kube.Delete(ctx, s)).To(Succeed())
		Eventually(func() *metav1.Condition {
			return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)
		}).
			WithTimeout(waitTimeout).Should(BeNil())
	})
})

func (f *backupFixture) awaitBackupCurrent(status metav1.ConditionStatus, reason string) {
	GinkgoHelper()
	Eventually(func() *metav1.Condition {
		return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)
	}).
		WithTimeout(waitTimeout).Should(HaveValue(SatisfyAll(HaveField("Status", status), HaveField("Reason", reason))))
}

var _ = Describe("A cluster whose operator crashes after each write", func() {
	It("is backed up once before an image update, and once before deletion", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createSecret("s3", v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey)
		f.startBackupControllers(false)
		f.create(1, withFinalBackup, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: bucketBackupSettings()}
		})
		f.reconcileUntilReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:2" })
		crashedAfter := f.reconcileUntilReady()
		Expect(crashedAfter).To(ContainElement(HavePrefix("create x-pre-update-")))
		Expect(f.listBackups()).To(HaveLen(1))
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		crashedAfter = nil
		Eventually(func() bool {
			if after := f.reconcileAndCrash(); after != "" {
				crashedAfter = append(crashedAfter, after)
			}
			return apierrors.IsNotFound(kube.Get(ctx, f.key(), &v1alpha1.MetaStoreCluster{}))
		}).WithTimeout(waitTimeout).Should(BeTrue(), func() string { return fmt.Sprintf("%v", crashedAfter) })
		Expect(crashedAfter).To(ContainElements(HavePrefix("create x-final-"), Equal("patch data-x-0"), Equal("patch x")))
		Expect(f.listBackups()).To(HaveLen(2))
		Expect(f.store.artifacts).To(HaveLen(2))
	})
})
