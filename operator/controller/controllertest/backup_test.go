package controllertest

import (
	"context"
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

var _ = Describe("A backup", func() {
	It("creates its PVC and completes with the manifest of its artifact", happyPath, func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.start()
		f.createBackup("a")
		b := f.awaitOutcome("a", backup.OutcomeComplete)
		m := b.Status.Manifest
		Expect(m).NotTo(BeNil())
		Expect(m.Revision).To(BeEquivalentTo(42))
		Expect(m.RaftIndex).To(BeEquivalentTo(50))
		Expect(m.StoredSHA256).To(Equal("bb"))
		Expect(b.Status.Location).To(Equal(fmt.Sprintf("pvc://backups/%s/x/a/%.8s", f.namespace, b.UID)))
		Expect(b.Status.Image).To(Equal("registry.test/metastore:1"))
		Expect(b.Status.StartedAt).NotTo(BeNil())
		Expect(b.Status.CompletedAt).NotTo(BeNil())
		Expect(b.Status.ObservedGeneration).To(Equal(b.Generation))
		Expect(meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionReady)).To(BeTrue())
		Expect(meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionReconciling)).To(BeNil())
		pvc := &corev1.PersistentVolumeClaim{}
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "backups"}, pvc)).To(Succeed())
		Expect(pvc.OwnerReferences).To(BeEmpty())
		Expect(pvc.Spec.Resources.Requests.Storage().String()).To(Equal("1Gi"))
		By("leaving nothing else behind")
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		Expect(f.metric("metastore_operator_backups_total", "outcome")).To(HaveKeyWithValue("Complete", 1.0))
		Expect(f.store.args[0]).To(ContainElements("--endpoints=http://x-0.x-peers."+f.namespace+".svc:2379", "--cluster-id=c1"))
		Expect(f.events.all()).NotTo(ContainElement(ContainSubstring("DropTake")), "cleaning up is no state change")
		By("deleting the backup and retaining its artifact")
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Expect(f.store.recordedCalls()).To(Equal([]string{"take a"}))
	})

	It("is retried, and runs concurrently with other backups", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		refusals := map[string]int{}
		f.store.setHooks(func(verb string) string {
			if refusals[verb]++; refusals[verb] == 1 {
				return "Unreachable"
			}
			return ""
		}, nil)
		f.start()
		for _, name := range []string{"a", "b", "c"} {
			f.createBackup(name)
		}
		for _, name := range []string{"a", "b", "c"} {
			f.awaitOutcome(name, backup.OutcomeComplete)
		}
		Expect(f.store.recordedCalls()).To(HaveLen(4))
	})

	It("reports that its pod cannot be created", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.createQuota("pods", "1", "1")
		f.start()
		f.createBackup("a")
		Eventually(func(g Gomega) {
			ready := meta.FindStatusCondition(f.getBackup("a").Status.Conditions, v1alpha1.ConditionReady)
			g.Expect(ready).NotTo(BeNil())
			g.Expect(ready.Reason).To(Equal(v1alpha1.ReasonPodCreateRejected))
			g.Expect(ready.Message).To(ContainSubstring("exceeded quota: limit"))
		}).WithTimeout(waitTimeout).Should(Succeed())
	})

	It("deletes its artifact when it is deleted", happyPath, func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		f.start()
		b := f.createBackup("a", withArtifactDeletion)
		artifact := f.awaitOutcome("a", backup.OutcomeComplete).Status.Artifact
		Expect(f.store.has(artifact)).To(BeTrue())
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed()) // deleting the artifact must work without the cluster
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Expect(f.store.has(artifact)).To(BeFalse())
	})

	It("that failed deletes the partial artifact of a killed attempt", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.store.setHooks(func(verb string) string {
			if verb == "take" {
				return "Unreachable"
			}
			return ""
		}, nil)
		f.start()
		b := f.createBackup("a", withArtifactDeletion, withoutRetries)
		artifact := f.awaitOutcome("a", backup.OutcomeFailed).Status.Artifact
		f.store.put(artifact, metav1.Now())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Expect(f.store.has(artifact)).To(BeFalse())
		Expect(f.store.args[1]).To(ContainElement("--incomplete"))
	})

	It("is deleted when its TTL expires", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.start()
		f.createBackup("a", withArtifactDeletion, func(s *v1alpha1.MetaStoreBackupSpec) { s.TTLSecondsAfterFinished = ptr.To(int32(0)) })
		f.awaitBackupGone("a")
		Expect(f.store.recordedCalls()).To(Equal([]string{"take a", "delete a"}))
	})

	DescribeTable("outlives its TTL while a restore uses it", func(ctx SpecContext, byArtifact bool) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		source := fromBackup("a")
		if byArtifact {
			source = func(s *v1alpha1.MetaStoreRestoreSpec) {
				s.Source = &v1alpha1.RestoreSource{Artifact: &v1alpha1.ArtifactSource{
					Destination: pvcDestination("backups", false), Name: f.namespace + "/" + f.name + "/a",
				}}
			}
		}
		f.createRestore(v1alpha1.RestoreInPlace, source)
		f.start()
		f.createBackup("a", func(s *v1alpha1.MetaStoreBackupSpec) { s.TTLSecondsAfterFinished = ptr.To(int32(0)) })
		f.awaitOutcome("a", backup.OutcomeComplete)
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		Consistently(func() *metav1.Time { return f.getBackup("a").DeletionTimestamp }).WithTimeout(time.Second).Should(BeNil())
	}, Entry("referenced by name", false), Entry("referenced by artifact", true))

	It("is deleted even if its artifact cannot be, and reports the orphaned artifact", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		f.start()
		b := f.createBackup("a", withArtifactDeletion)
		f.awaitOutcome("a", backup.OutcomeComplete)
		f.store.setHooks(func(string) string { return "DestinationReadOnly" }, nil)
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Eventually(f.events.all).WithTimeout(waitTimeout).
			Should(ContainElement(SatisfyAll(HavePrefix("Warning DropFinalizer ArtifactLeft: "),
				ContainSubstring("the store says so"), ContainSubstring("pvc://backups/"+f.namespace+"/x/a"))))
	})

	It("that is deleted before its status and the cache show its Job still stops the Job", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		b := f.createBackup("a", withArtifactDeletion)
		f.reconcileBackupUntil("a", func() bool { return len(f.jobNames()) > 0 })
		Expect(f.getBackup("a").Status.StartedAt).To(BeNil())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		r, _ := f.reconcilers(interceptor.NewClient(kube, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
				if _, isJob := o.(*batchv1.Job); isJob {
					return apierrors.NewNotFound(batchv1.Resource("jobs"), key.Name)
				}
				return c.Get(ctx, key, o, options...)
			},
		}), kube)
		_, err := r.Reconcile(ctx, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(b)})
		Expect(err).NotTo(HaveOccurred())
		Expect(f.getBackup("a").Status.StartedAt).NotTo(BeNil())
		job := &batchv1.Job{}
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "a-take"}, job)).To(Succeed())
		Expect(job.DeletionTimestamp).To(BeNil(), "an operator that crashed before its status update would orphan the Job")
		f.start()
		f.awaitBackupGone("a")
		Expect(f.store.recordedCalls()).To(Equal([]string{"delete a"}))
	})

	It("that is deleted while running stops, and deletes only its own partial artifacts", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		f.start()
		other := f.namespace + "/x/a"
		f.store.put(other, metav1.NewTime(time.Now().Add(-time.Hour)))
		b := f.createBackup("a", withArtifactDeletion)
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(ConsistOf("a-take"))
		own := fmt.Sprintf("%s/%.8s", other, b.UID)
		f.store.put(own, metav1.Now())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		Expect(f.store.recordedCalls()).To(Equal([]string{"delete a"}))
		Expect(f.store.has(own)).To(BeFalse())
		Expect(f.store.has(other)).To(BeTrue())
	})

	It("started by an older operator keeps its artifact name", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		old := f.namespace + "/x/a"
		b := f.createBackup("a", withArtifactDeletion)
		b.Status.Artifact = old
		Expect(kube.Status().Update(ctx, b)).To(Succeed())
		f.start()
		Expect(f.awaitOutcome("a", backup.OutcomeComplete).Status.Artifact).To(Equal(old))
		Expect(f.store.has(old)).To(BeTrue())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Expect(f.store.has(old)).To(BeFalse())
	})

	It("keeps another cluster's artifact that an older operator adopted", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		other := f.namespace + "/x/a"
		b := f.createBackup("a", withArtifactDeletion)
		b.Status.Artifact = other
		Expect(kube.Status().Update(ctx, b)).To(Succeed())
		f.start()
		f.awaitOutcome("a", backup.OutcomeComplete)
		c := f.cluster()
		base := client.MergeFrom(c.DeepCopy())
		c.Status.ClusterID = "c2" // change the cluster ID, so that the artifact belongs to another cluster
		Expect(kube.Status().Patch(ctx, c, base)).To(Succeed())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		f.awaitBackupGone("a")
		Expect(f.store.has(other)).To(BeTrue())
	})

	It("recovers its artifact if its Job's pod is lost", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.start()
		first := true
		f.kubelet.setJobCommand(func(args []string) (string, int32, bool) {
			message, exit, done := f.store.run(args)
			if first && done {
				first, message = false, ""
			}
			return message, exit, done
		})
		f.createBackup("a")
		f.awaitOutcome("a", backup.OutcomeComplete)
		Expect(f.store.recordedCalls()).To(Equal([]string{"take a", "take a"}))
	})
})

// createSecret creates a Secret with a dummy value for each key.
func (f *backupFixture) createSecret(name string, keys ...string) {
	GinkgoHelper()
	s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name}, Data: map[string][]byte{}}
	for _, key := range keys {
		s.Data[key] = []byte("x")
	}
	Expect(kube.Create(f.ctx, s)).To(Succeed())
}

// awaitBackupWaiting waits until the backup's Reconciling condition has the given reason.
func (f *backupFixture) awaitBackupWaiting(name, reason string) {
	GinkgoHelper()
	Eventually(func() string {
		c := meta.FindStatusCondition(f.getBackup(name).Status.Conditions, v1alpha1.ConditionReconciling)
		if c == nil {
			return fmt.Sprintf("%+v", f.getBackup(name).Status.Conditions)
		}
		return c.Reason
	}).WithTimeout(waitTimeout).Should(Equal(reason))
}

var _ = DescribeTable("A backup with invalid input fails with a reason",
	func(ctx SpecContext, prepare func(*backupFixture), change func(*v1alpha1.MetaStoreBackupSpec), reason, message string) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		if prepare != nil {
			prepare(f)
		}
		f.start()
		f.createBackup("a", withoutRetries, change)
		f.awaitFailed("a", reason, message)
	},
	Entry("a missing Secret", nil, toBucket, "SecretMissing", "credentialsSecretRef references Secret s3, which does not exist"),
	Entry("a full destination", func(f *backupFixture) {
		f.store.setHooks(func(string) string { return "DestinationFull" }, nil)
	}, func(*v1alpha1.MetaStoreBackupSpec) {}, "DestinationFull", "the store says so"),
	Entry("an exceeded deadline", func(f *backupFixture) { f.store.setHooks(nil, func(string) bool { return true }) },
		func(s *v1alpha1.MetaStoreBackupSpec) { s.ActiveDeadlineSeconds = ptr.To(int64(10)) }, "DeadlineExceeded", "activeDeadlineSeconds"),
)

func toBucket(s *v1alpha1.MetaStoreBackupSpec) {
	s.Destination = v1alpha1.BackupDestination{ObjectStore: &v1alpha1.ObjectStoreDestination{
		Endpoint: "https://s3.test", Bucket: "backups", CredentialsSecretRef: &v1alpha1.SecretRef{Name: "s3"},
	}}
}
