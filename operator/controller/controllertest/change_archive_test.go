package controllertest

import (
	"context"
	"errors"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// archiverFixture is a schedule with a change archive. The test supplies the archiver's responses.
type archiverFixture struct {
	*scheduleFixture
	// progress is the archiver's response, or nil while the archiver is unreachable.
	progress *backup.ArchiverProgress
}

func withChangeArchive(s *v1alpha1.MetaStoreBackupSchedule) {
	s.Spec.Schedule, s.Spec.Changes = "0 0 29 2 *", &v1alpha1.ChangesSpec{}
}

// settle reconciles the schedule with the operator's RBAC permissions until a reconcile writes nothing. It
// returns the number of reconciles that wrote something.
func (f *archiverFixture) settle() (passes int) {
	GinkgoHelper()
	operator, err := client.NewWithWatch(operatorConfig, client.Options{Scheme: scheme, Mapper: kube.RESTMapper()})
	Expect(err).NotTo(HaveOccurred())
	for ; passes < 10; passes++ {
		n := newCallRecorder(operator, f.fake)
		_, r := f.reconcilers(n, n)
		r.DefaultServerImage, r.Now = "registry.test/metastore:default", func() time.Time { return f.now }
		r.QueryArchiverProgress = func(context.Context, string) (backup.ArchiverProgress, error) {
			if f.progress == nil {
				return backup.ArchiverProgress{}, errors.New("no route")
			}
			return *f.progress, nil
		}
		_, err := r.Reconcile(f.ctx, ctrl.Request{NamespacedName: client.ObjectKey{Namespace: f.namespace, Name: "hourly"}})
		Expect(err).NotTo(HaveOccurred())
		if len(n.calls()) == 0 {
			return passes
		}
	}
	Fail("the schedule does not converge")
	return passes
}

// deployment returns the archiver's Deployment, or nil if it does not exist.
func (f *archiverFixture) deployment() *appsv1.Deployment {
	GinkgoHelper()
	d := &appsv1.Deployment{}
	if err := kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "hourly-changes"}, d); err != nil {
		Expect(client.IgnoreNotFound(err)).To(Succeed())
		return nil
	}
	return d
}

// runPod creates the Deployment's pod, because the suite runs no Deployment controller.
func (f *archiverFixture) runPod() {
	GinkgoHelper()
	template := f.deployment().Spec.Template
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Namespace, pod.Name = f.namespace, "archiver"
	f.store.setHooks(nil, func(verb string) bool { return verb == "follow" })
	Expect(kube.Create(f.ctx, pod)).To(Succeed())
	Eventually(func() corev1.PodPhase {
		Expect(kube.Get(f.ctx, client.ObjectKeyFromObject(pod), pod)).To(Succeed())
		return pod.Status.Phase
	}).WithTimeout(waitTimeout).Should(Equal(corev1.PodRunning))
	old := pod.DeepCopy()
	pod.Status.PodIP = "192.0.2.1" // this address is never dialed, because QueryArchiverProgress is stubbed
	pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
	Expect(kube.Status().Patch(f.ctx, pod, client.MergeFrom(old))).To(Succeed())
}

func (f *archiverFixture) changesCurrentCondition() string {
	return conditionOf(f.schedule().Status.Conditions, v1alpha1.ConditionChangesCurrent)
}

var _ = Describe("A schedule with a change archive", func() {
	var f *archiverFixture
	BeforeEach(func(ctx SpecContext) {
		f = &archiverFixture{scheduleFixture: newScheduleFixture(context.WithoutCancel(ctx))}
		f.createSchedule(withChangeArchive)
		f.settle()
	})

	It("reports the archiver's progress, and creates one backup per gap", happyPath, func() {
		Expect(f.changesCurrentCondition()).To(HavePrefix("False Starting"))
		artifact := f.namespace + "/x/hourly-changes/" + string(f.schedule().UID)[:8]
		Expect(f.schedule().Status.Changes.Location).To(Equal("pvc://backups/" + artifact))
		Expect(f.deployment().Spec.Template.Spec.Containers[0].Args).To(ContainElements("follow", artifact, "--every=10s", "--keep=48h"))
		f.runPod()
		f.settle()
		Expect(f.changesCurrentCondition()).To(HavePrefix("False NoAnswer"))
		f.progress = &backup.ArchiverProgress{
			WindowStart: f.now.Add(-time.Hour), WindowEnd: f.now, ArchivedRevision: 7, HasBaseSnapshot: true,
		}
		f.settle()
		Expect(f.changesCurrentCondition()).To(HavePrefix("True"))
		Expect(f.schedule().Status.Changes.Revision).To(BeEquivalentTo(7))

		By("skipping the status update a few seconds later")
		f.now = f.now.Add(20 * time.Second)
		f.progress.WindowEnd, f.progress.ArchivedRevision = f.now, 8
		Expect(f.settle()).To(BeZero())

		By("reporting a gap")
		f.store.setHooks(nil, func(string) bool { return true })
		f.progress.GapCount, f.progress.LastGapAt = 1, f.now
		f.settle()
		created := f.schedule().Status.Changes.GapBackup
		Expect(f.listBackups()).To(ConsistOf(HaveField("Name", created)))
		Expect(f.events.all()).To(ContainElement(HavePrefix("Warning ChangesCurrent ChangesGap")))

		By("running the backup Job on the node that mounts the PVC")
		job := &batchv1.Job{}
		Eventually(func() error {
			return kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: resources.BackupJobName(created)}, job)
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(job.Spec.Template.Spec.Affinity.PodAffinity).To(Equal(f.deployment().Spec.Template.Spec.Affinity.PodAffinity))
	})

	It("restarts the archiver only for changes that it cannot pick up at runtime", func() {
		restarts := func(change func()) bool {
			GinkgoHelper()
			before := f.deployment().Generation
			change()
			f.settle()
			return f.deployment().Generation != before
		}
		setStatus := func(change func(*v1alpha1.MetaStoreClusterStatus)) {
			c := f.cluster()
			change(&c.Status)
			Expect(kube.Status().Update(f.ctx, c)).To(Succeed())
		}
		Expect(restarts(func() { f.scale(3) })).To(BeTrue())
		Expect(restarts(func() { f.addPod(1); f.scale(5) })).To(BeFalse())
		Expect(restarts(func() { setStatus(func(s *v1alpha1.MetaStoreClusterStatus) { s.ClusterID = "c2" }) })).To(BeFalse())
		Expect(restarts(func() {
			setStatus(func(s *v1alpha1.MetaStoreClusterStatus) { s.Image = "registry.test/metastore:2" })
		})).To(BeTrue())
		password := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "x-auth"}, Data: map[string][]byte{"password": []byte("first")},
		}
		Expect(restarts(func() {
			Expect(kube.Create(f.ctx, password)).To(Succeed())
			setStatus(func(s *v1alpha1.MetaStoreClusterStatus) { s.Auth = &v1alpha1.AuthStatus{Enabled: true} })
		})).To(BeTrue())
		Expect(restarts(func() {
			patchObject(f.ctx, password, func(s *corev1.Secret) { s.Data["password"] = []byte("second") })
		})).To(BeTrue())

		By("scaling the Deployment down externally")
		patchObject(f.ctx, f.deployment(), func(d *appsv1.Deployment) { d.Spec.Replicas = ptr.To(int32(0)) })
		f.settle()
		Expect(f.deployment().Spec.Replicas).To(HaveValue(BeEquivalentTo(1)))
	})

	It("stops the archiver on request, and reports where the archive remains", func() {
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		f.settle()
		Expect(f.deployment()).To(BeNil())
		Expect(f.changesCurrentCondition()).To(HavePrefix("False Hibernated"))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		f.settle()
		Expect(f.deployment()).NotTo(BeNil())

		left := ContainElement(And(ContainSubstring("ArchiveLeft"), ContainSubstring(f.schedule().Status.Changes.Location)))
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Changes = nil })
		f.settle()
		Expect(f.deployment()).To(BeNil())
		Expect(f.schedule().Status.Changes).To(BeNil())
		Expect(f.events.all()).To(left)

		By("creating an unmanaged Deployment with the same name")
		labels := map[string]string{"app": "other"}
		Expect(kube.Create(f.ctx, &appsv1.Deployment{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "hourly-changes"},
			Spec: appsv1.DeploymentSpec{Selector: &metav1.LabelSelector{MatchLabels: labels}, Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "other", Image: "test"}}},
			}},
		})).To(Succeed())
		f.editSchedule(withChangeArchive)
		f.settle()
		Expect(f.changesCurrentCondition()).To(HavePrefix("False NameTaken"))
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Suspend = true })
		f.settle()
		Expect(f.deployment().Generation).To(BeEquivalentTo(1))
	})

	It("stops a plaintext archiver that it cannot replace by an encrypting one", func() {
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) {
			s.Spec.Template.Spec.Encryption = &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}}
		})
		f.settle()
		Expect(f.deployment()).To(BeNil())
		Expect(f.changesCurrentCondition()).To(HavePrefix("False SecretMissing"))

		age := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "age"}, Data: map[string][]byte{"recipients": []byte("age1first")},
		}
		Expect(kube.Create(f.ctx, age)).To(Succeed())
		f.settle()
		Expect(f.deployment().Spec.Template.Spec.Containers[0].Args).To(ContainElement(HavePrefix("--age-recipients-file=")))

		By("removing the age recipients")
		patchObject(f.ctx, age, func(s *corev1.Secret) { s.Data["recipients"] = nil })
		f.settle()
		Expect(f.deployment()).To(BeNil())
		Expect(f.changesCurrentCondition()).To(HavePrefix("False SecretInvalid"))
	})

	It("stops the archiver if the API server rejects its new destination", func() {
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) {
			s.Spec.Template.Spec.Destination.PVC = &v1alpha1.PVCDestination{
				ClaimName: "Not_Valid", Create: &v1alpha1.CreatedClaim{Size: resource.MustParse("1Gi")},
			}
		})
		_, r := f.reconcilers(kube, kube)
		_, err := r.Reconcile(f.ctx, ctrl.Request{NamespacedName: client.ObjectKey{Namespace: f.namespace, Name: "hourly"}})
		Expect(err).NotTo(HaveOccurred())
		Expect(f.deployment()).To(BeNil())
		Expect(f.changesCurrentCondition()).To(HavePrefix("False ActionFailed"))
	})

	It("converges while a finalizer blocks the deletion of its Deployment", func() {
		patchObject(f.ctx, f.deployment(), func(d *appsv1.Deployment) { d.Finalizers = []string{"example.org/held"} })
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Suspend = true })
		f.settle()
		Expect(f.deployment().DeletionTimestamp).NotTo(BeNil())
	})

	It("reports where the archive remains when the schedule is deleted", func() {
		f.start()
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Suspend = true })
		Eventually(f.changesCurrentCondition).WithTimeout(waitTimeout).Should(HavePrefix("False Suspended"))
		Expect(f.deployment()).To(BeNil())
		s := f.schedule()
		location := s.Status.Changes.Location
		Expect(kube.Delete(f.ctx, s)).To(Succeed())
		Eventually(f.events.all).WithTimeout(waitTimeout).
			Should(ContainElement(And(ContainSubstring("ArchiveLeft"), ContainSubstring(location))))
	})
})

var _ = DescribeTable("An archiver releases the PVC while a restore populates the first member's volume",
	func(ctx SpecContext, keyspace string) {
		f := &archiverFixture{scheduleFixture: newScheduleFixture(context.WithoutCancel(ctx))}
		f.createSchedule(withChangeArchive, func(s *v1alpha1.MetaStoreBackupSchedule) {
			if keyspace != "" {
				f.createReadyKeyspace(keyspace, func(k *v1alpha1.MetaStoreKeyspace) {
					k.Spec.ClusterRef = v1alpha1.KeyspaceClusterRef{Name: f.name}
				})
				forKeyspace(keyspace)(&s.Spec.Template.Spec)
			}
		})
		f.settle()
		Expect(f.deployment()).NotTo(BeNil())
		f.createRestore(v1alpha1.RestoreInPlace)
		r := f.getRestore()
		r.Status.Steps = []v1alpha1.RestoreStep{{Name: v1alpha1.RestoreStepFill, StartedAt: metav1.Now()}}
		Expect(kube.Status().Update(f.ctx, r)).To(Succeed())
		f.settle()
		Expect(f.changesCurrentCondition()).To(HavePrefix("False Restoring"))
		Expect(f.deployment()).To(BeNil())
	},
	Entry("the cluster's archiver", ""),
	Entry("a keyspace's archiver", "blue"),
)

// createArchiveSchedule creates the schedule "hourly" with a change archive that restores can read, and
// returns the archive's name.
func (f *fixture) createArchiveSchedule() string {
	GinkgoHelper()
	s := &scheduleFixture{backupFixture: &backupFixture{fixture: f}}
	s.createSchedule(withChangeArchive)
	return resources.ArchivePath(s.schedule())
}

func fromSchedule(until *v1alpha1.RestoreUntil) func(*v1alpha1.MetaStoreRestoreSpec) {
	return func(s *v1alpha1.MetaStoreRestoreSpec) {
		s.Source, s.Until = &v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: "hourly"}}, until
	}
}

var _ = Describe("Point-in-time recovery", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(context.WithoutCancel(ctx))
		f.startOperator()
	})

	DescribeTable("restores a new cluster to exactly the verified target time", func(asked *v1alpha1.RestoreUntil, verified string) {
		f.useArtifact(fakeArtifact{})
		archive := f.createArchiveSchedule()
		f.createRestore(v1alpha1.RestoreNewCluster, fromSchedule(asked))
		f.create(1, bootstrapFrom("r"))
		f.awaitRestore(v1alpha1.ConditionComplete)
		Expect(f.lastJobArgs("verify")).To(ContainElements(archive, "--until="+verified))
		Expect(f.lastJobArgs("restore")).To(ContainElements(archive, "--until="+artifactTime))
		until := f.getRestore().Status.RestoredUntil
		Expect(until.Time.UTC().Format(time.RFC3339Nano)).To(Equal(artifactTime))
		Expect(until.Revision).To(BeEquivalentTo(artifactRevision))
	},
		Entry("the latest point", nil, "latest"),
		Entry("an explicit time", &v1alpha1.RestoreUntil{Time: "2026-03-01T13:02:00Z"}, "2026-03-01T13:02:00Z"),
	)

	It("reports the restored time if a revision resolves differently after verification", func() {
		const later = "2026-03-02T02:00:00Z"
		f.useArtifact(fakeArtifact{restoredTime: later})
		f.createArchiveSchedule()
		f.createRestore(v1alpha1.RestoreNewCluster, fromSchedule(&v1alpha1.RestoreUntil{Revision: ptr.To(int64(artifactRevision))}))
		f.create(1, bootstrapFrom("r"))
		f.awaitRestore(v1alpha1.ConditionComplete)
		Expect(f.getRestore().Status.RestoredUntil.Time.UTC().Format(time.RFC3339)).To(Equal(later))
		Expect(f.lastJobArgs("restore")).NotTo(ContainElement(HavePrefix("--until=")), "an older image rejects the two flags together")
	})

	It("pins a revision to the verified time if the image accepts both", func() {
		f.useArtifact(fakeArtifact{pinnable: true})
		f.createArchiveSchedule()
		f.createRestore(v1alpha1.RestoreNewCluster,
			fromSchedule(&v1alpha1.RestoreUntil{Revision: ptr.To(int64(artifactRevision)), Keyspace: "blue"}))
		f.create(1, bootstrapFrom("r"))
		f.awaitRestore(v1alpha1.ConditionComplete)
		Expect(f.lastJobArgs("restore")).To(ContainElements("--until="+artifactTime, "--until-revision=5", "--keyspace=blue"))
	})

	It("refuses a latest point that is older than what the schedule has archived", func() {
		f.useArtifact(fakeArtifact{})
		archive := f.createArchiveSchedule()
		s := (&scheduleFixture{backupFixture: &backupFixture{fixture: f}}).schedule()
		old := s.DeepCopy()
		s.Status.Changes = &v1alpha1.ChangesStatus{
			Artifact: archive, Location: resources.ArchiveURL(s), Until: ptr.To(metav1.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)),
		}
		Expect(kube.Status().Patch(f.ctx, s, client.MergeFrom(old))).To(Succeed())
		f.createRestore(v1alpha1.RestoreNewCluster, fromSchedule(nil))
		f.create(1, bootstrapFrom("r"))
		Expect(f.awaitRestore(v1alpha1.ConditionFailed)).
			To(And(HaveField("Reason", "MomentUnreachable"), HaveField("Message", ContainSubstring("2026-03-02T00:00:00Z"))))
	})

	It("raises the revision bump above the revisions of all keyspaces", func() {
		f.useArtifact(fakeArtifact{})
		f.createArchiveSchedule()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{} })
		f.awaitReady()
		f.records.blocked.Lock()
		unblock := sync.OnceFunc(f.records.blocked.Unlock)
		defer unblock()
		f.createRestore(v1alpha1.RestoreInPlace, fromSchedule(nil))
		Eventually(f.records.attempted.Load).WithTimeout(waitTimeout).Should(BeTrue())
		Expect(f.getRestore().Status.CompletedAt).To(BeNil(), "a backup taken now would lack the restore record")
		unblock()
		f.awaitRestore(v1alpha1.ConditionComplete)
		Expect(f.getRestore().Status.Revision).To(BeNumerically(">", membersKeyspaceRevision))

		By("not repeating it on new PVCs")
		f.awaitReady()
		Expect(kube.Delete(f.ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()
		f.dropRestoreAnnotations()
		f.createRestore(v1alpha1.RestoreInPlace, fromSchedule(nil))
		Expect(f.awaitRestore(v1alpha1.ConditionFailed).Reason).To(Equal("CarriedOut"))
	})

	It("changes nothing if the target is outside the recovery window", func() {
		f.useArtifact(fakeArtifact{failureReasons: map[string]string{"verify": "MomentUnreachable"}})
		f.createArchiveSchedule()
		f.create(1)
		f.awaitReady()
		pod := f.pods()["x-0"].UID
		f.createRestore(v1alpha1.RestoreInPlace, fromSchedule(&v1alpha1.RestoreUntil{Revision: ptr.To(int64(3))}))
		Expect(f.awaitRestore(v1alpha1.ConditionFailed)).
			To(And(HaveField("Reason", "MomentUnreachable"), HaveField("Message", "the artifact says so")))
		Expect(f.lastJobArgs("verify")).To(ContainElement("--until-revision=3"))
		Expect(f.getRestore().Status.RestoredUntil).To(BeNil())
		Expect(f.pods()["x-0"].UID).To(Equal(pod))
	})
})
