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
	plan "metastore.io/metastore/operator/plan/cluster"
)

// bucketBackupSettings returns the settings of a backup to a bucket.
func settings() *v1alpha1.BackupSettings {
	var s v1alpha1.MetaStoreBackupSpec
	toStore(&s)
	s.BackoffLimit = ptr.To(int32(0))
	return &s.BackupSettings
}

func backedUp(c *v1alpha1.MetaStoreCluster) {
	c.Spec.DeletionPolicy, c.Spec.DeletionBackup = v1alpha1.DeletionBackup, settings()
}

// newClusterWithBackups starts all controllers and creates a Ready cluster.
func withStore(ctx SpecContext, change func(*v1alpha1.MetaStoreCluster)) *backups {
	GinkgoHelper()
	f := newBackups(ctx)
	f.secret("s3", v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey)
	f.start()
	f.startOperator()
	f.create(1, change)
	f.awaitReady()
	return f
}

func full(verb string) string { return map[string]string{"take": "DestinationFull"}[verb] }
func roomy(string) string     { return "" }

var _ = Describe("A cluster with a final backup", func() {
	It("is kept while the backup fails, and is deleted with its volumes once it succeeds", mainPath, func(ctx SpecContext) {
		f := withStore(ctx, backedUp)
		Expect(f.cluster().Finalizers).To(ContainElement(v1alpha1.FinalizerBackup))
		Expect(f.claims()["data-x-0"].OwnerReferences).To(BeEmpty())
		f.store.change(full, nil)
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		f.awaitStalled(plan.ReasonLastBackupFailed, "deletion is blocked because the final backup x-final-")
		Expect(f.pods()).To(HaveKey("x-0"))
		By("retrying the backup")
		f.store.change(roomy, nil)
		for _, b := range f.list() {
			Expect(kube.Delete(ctx, &b)).To(Succeed())
		}
		f.untilClusterGone()
		Eventually(f.claims).WithTimeout(patience).Should(BeEmpty())
		list := f.list()
		Expect(list).To(HaveLen(1))
		Expect(outcomeOf(&list[0])).To(Equal(backup.Complete))
		Expect(f.store.artifacts).To(HaveLen(1))
	})

	It("is kept if the PVC that holds its only backup is deleted", func(ctx SpecContext) {
		f := withStore(ctx, func(c *v1alpha1.MetaStoreCluster) {
			backedUp(c)
			c.Spec.DeletionBackup.Destination = toClaim("backups", true)
		})
		claim := f.deleteClaimDuring(func() { Expect(kube.Delete(ctx, f.cluster())).To(Succeed()) })
		f.awaitStalled(plan.ReasonLastBackupFailed, "deletion is blocked because the final backup x-final-")
		Expect(f.condition(v1alpha1.ConditionReady)).To(ContainSubstring("PVC backups was deleted, and the backup with it"))
		Expect(f.claims()["data-x-0"].DeletionTimestamp).To(BeNil())
		By("retrying after the PVC is gone, because no backup starts on a terminating PVC")
		Eventually(kube.Get).WithArguments(ctx, client.ObjectKeyFromObject(claim), claim).WithTimeout(patience).Should(MatchError(apierrors.IsNotFound, "IsNotFound"))
		Expect(kube.Delete(ctx, &f.list()[0])).To(Succeed())
		f.untilClusterGone()
	})

	It("is backed up again after writes to another keyspace", func(ctx SpecContext) {
		f := withStore(ctx, backedUp)
		f.store.change(nil, func(verb string) bool { return verb == "take" })
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.list).WithTimeout(patience).Should(HaveLen(1))
		f.fake.WriteElsewhere()
		f.store.change(nil, func(string) bool { return false })
		f.untilClusterGone()
		Expect(f.list()).To(HaveLen(2))
	})

	It("keeps its volumes when its namespace is deleted, and reports how to proceed", func(ctx SpecContext) {
		f := withStore(ctx, backedUp)
		Eventually(func() []string { return f.claims()["data-x-0"].Finalizers }).WithTimeout(patience).Should(ContainElement(v1alpha1.FinalizerBackup))
		Expect(kube.Delete(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.namespace}})).To(Succeed())
		f.awaitStalled(plan.ReasonNamespaceDeleted, "cannot take the final backup because the namespace is being deleted")
		Eventually(f.pods).WithTimeout(patience).Should(BeEmpty())
		Expect(f.claims()).To(HaveKey("data-x-0"))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.DeletionPolicy = v1alpha1.DeletionDelete })
		f.untilClusterGone()
		Eventually(f.claims).WithTimeout(patience).Should(BeEmpty())
	})

	It("keeps its volumes during foreground deletion", func(ctx SpecContext) {
		f := withStore(ctx, backedUp)
		f.store.change(full, nil)
		Expect(kube.Delete(ctx, f.cluster(), client.PropagationPolicy(metav1.DeletePropagationForeground))).To(Succeed())
		f.awaitStalled(plan.ReasonLastBackupFailed, "deletion is blocked because no member is running to take the final backup from")
		Expect(f.claims()["data-x-0"].DeletionTimestamp).To(BeNil())
	})
})

// deletePVCDuringBackup deletes the destination PVC while a backup is writing to it.
func (f *backups) deleteClaimDuring(begin func()) *corev1.PersistentVolumeClaim {
	GinkgoHelper()
	f.store.change(nil, func(verb string) bool { return verb == "take" })
	begin()
	Eventually(func() []corev1.Pod {
		pods := &corev1.PodList{}
		Expect(kube.List(f.ctx, pods, client.InNamespace(f.namespace), client.HasLabels{batchv1.JobNameLabel})).To(Succeed())
		return pods.Items
	}).WithTimeout(patience).Should(ContainElement(HaveField("Status.Phase", corev1.PodRunning)))
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "backups"}}
	Expect(kube.Delete(f.ctx, claim)).To(Succeed())
	f.store.change(nil, func(string) bool { return false })
	return claim
}

var _ = Describe("A cluster with a pre-update backup", func() {
	It("keeps its image while the backup is running or has failed", func(ctx SpecContext) {
		f := withStore(ctx, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: settings()}
		})
		image := func() string { return f.pods()["x-0"].Spec.Containers[0].Image }
		old := image()
		By("skipping the backup for other changes")
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(7000))}
		})
		f.awaitReady()
		Expect(f.list()).To(BeEmpty())
		By("failing")
		f.store.change(full, nil)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:2" })
		f.awaitStalled(plan.ReasonUpdateBackupFailed, "the image update is blocked because backup x-pre-update-")
		Expect(image()).To(Equal(old))
		By("running the backup again")
		f.store.change(roomy, func(verb string) bool { return verb == "take" })
		for _, b := range f.list() {
			Expect(kube.Delete(ctx, &b)).To(Succeed())
		}
		Eventually(f.jobs).WithTimeout(patience).Should(HaveLen(1))
		Expect(image()).To(Equal(old))
		f.store.change(nil, func(string) bool { return false })
		f.awaitReady()
		Expect(image()).To(Equal("registry.test/metastore:2"))
		Eventually(func() *v1alpha1.LastBackupStatus { return f.cluster().Status.LastBackup }).WithTimeout(patience).Should(
			HaveField("Revision", BeEquivalentTo(42)))
		Expect(f.metric("metastore_operator_last_backup_size_bytes", "cluster")).To(Equal(map[string]float64{"x": 100}))
		f.expectNothingWritten()
	})
})

var _ = Describe("A cluster whose image changes during hibernation", func() {
	DescribeTable("resumes with the old image, and is backed up before the update", func(ctx SpecContext, size string) {
		f := withStore(ctx, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: settings()}
		})
		image := func() string { return f.pods()["x-0"].Spec.Containers[0].Image }
		old := image()
		f.store.change(full, nil)
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Hibernated, c.Spec.Image, c.Spec.Storage.Size = true, "registry.test/metastore:2", resource.MustParse(size)
		})
		f.awaitReason(plan.ReasonHibernated)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		f.awaitStalled(plan.ReasonUpdateBackupFailed, "the image update is blocked because backup x-pre-update-")
		Expect(image()).To(Equal(old))
		f.store.change(roomy, nil)
		Expect(kube.Delete(ctx, &f.list()[0])).To(Succeed())
		f.awaitReady()
		Expect(image()).To(Equal("registry.test/metastore:2"))
	},
		Entry("from its StatefulSet", "1Gi"),
		Entry("from a new StatefulSet, because its volumes are also expanded", "2Gi"),
	)
})

var _ = Describe("A cluster with schedules", func() {
	It("reports whether its backups are current", func(ctx SpecContext) {
		f := withStore(ctx, func(*v1alpha1.MetaStoreCluster) {})
		Expect(meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)).To(BeNil())
		Expect(kube.Status().Patch(ctx, f.cluster(), client.RawPatch("application/merge-patch+json", []byte(
			`{"status":{"lastBackup":{"name":"from-the-future","completedAt":"2099-01-01T00:00:00Z","revision":1}}}`)))).To(Succeed())
		s := &v1alpha1.MetaStoreBackupSchedule{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "s", Annotations: map[string]string{v1alpha1.AnnotationBackupNow: "a"}},
			Spec: v1alpha1.MetaStoreBackupScheduleSpec{Schedule: "0 0 1 1 *", Template: v1alpha1.BackupTemplate{Spec: v1alpha1.MetaStoreBackupSpec{
				ClusterRef: v1alpha1.ClusterRef{Name: f.name}, BackupSettings: *settings(),
			}}},
		}
		Expect(kube.Create(ctx, s)).To(Succeed())
		f.untilCurrent(metav1.ConditionTrue, "Current")
		Expect(f.cluster().Status.LastBackup.Name).To(HavePrefix("s-now-"))
		s.Spec.Schedule = "99 * * * *"
		Expect(kube.Patch(ctx, s, client.RawPatch("application/merge-patch+json", []byte(`{"spec":{"schedule":"99 * * * *"}}`)))).To(Succeed())
		f.untilCurrent(metav1.ConditionFalse, "ScheduleInvalid")
		Expect(kube.Delete(ctx, s)).To(Succeed())
		Eventually(func() *metav1.Condition {
			return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)
		}).
			WithTimeout(patience).Should(BeNil())
	})
})

func (f *backups) untilCurrent(status metav1.ConditionStatus, reason string) {
	GinkgoHelper()
	Eventually(func() *metav1.Condition {
		return meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionBackupCurrent)
	}).
		WithTimeout(patience).Should(HaveValue(SatisfyAll(HaveField("Status", status), HaveField("Reason", reason))))
}

var _ = Describe("A cluster whose operator crashes after each write", func() {
	It("is backed up once before an image update, and once before deletion", func(ctx SpecContext) {
		f := newBackups(ctx)
		f.secret("s3", v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey)
		f.startThose(false)
		f.create(1, backedUp, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: settings()} })
		f.passUntilReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:2" })
		died := f.passUntilReady()
		Expect(died).To(ContainElement(HavePrefix("create x-pre-update-")))
		Expect(f.list()).To(HaveLen(1))
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		died = nil
		Eventually(func() bool {
			if after := f.pass(); after != "" {
				died = append(died, after)
			}
			return apierrors.IsNotFound(kube.Get(ctx, f.key(), &v1alpha1.MetaStoreCluster{}))
		}).WithTimeout(patience).Should(BeTrue(), func() string { return fmt.Sprintf("%v", died) })
		Expect(died).To(ContainElements(HavePrefix("create x-final-"), Equal("patch data-x-0"), Equal("patch x")))
		Expect(f.list()).To(HaveLen(2))
		Expect(f.store.artifacts).To(HaveLen(2))
	})
})
