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
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// backupFixture extends fixture with a fake backup destination. Its cluster has no members; only the status
// says that the cluster is available.
type backupFixture struct {
	*fixture
	store *fakeStore
}

func newBackupFixture(ctx context.Context) *backupFixture {
	GinkgoHelper()
	b := &backupFixture{fixture: newFixture(ctx), store: newFakeStore()}
	b.kubelet.setJobCommand(b.store.run)
	return b
}

// createAvailableCluster creates a cluster with an Available status and a pod that never runs.
func (f *backupFixture) createAvailableCluster(change ...func(*v1alpha1.MetaStoreCluster)) {
	GinkgoHelper()
	f.create(1, change...)
	c := f.cluster()
	c.Status.ClusterID, c.Status.Image = "c1", "registry.test/metastore:1"
	meta.SetStatusCondition(&c.Status.Conditions,
		metav1.Condition{Type: v1alpha1.ConditionAvailable, Status: metav1.ConditionTrue, Reason: "QuorumServes"})
	Expect(kube.Status().Update(f.ctx, c)).To(Succeed())
	f.addPod(0)
}

// addPod creates a member pod that never runs.
func (f *backupFixture) addPod(ordinal int) {
	GinkgoHelper()
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: f.namespace, Name: resources.PodName(f.name, ordinal), Labels: resources.SelectorLabels(f.name),
		},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: resources.MemberContainerName, Image: "test"}}},
	}
	Expect(kube.Create(f.ctx, pod)).To(Succeed())
}

func (f *backupFixture) limits() backup.Timeouts {
	return backup.Timeouts{MissingObjectTimeout: 3 * time.Second, ArtifactDeletionTimeout: waitTimeout, DeadlineGracePeriod: time.Second}
}

func (f *backupFixture) reconcilers(c client.Client, live client.Reader) (*controller.BackupReconciler, *controller.ScheduleReconciler) {
	pace := f.reconciler(c, live, nil).RequeueIntervals
	return &controller.BackupReconciler{
			Client: c, APIReader: live, EventRecorder: f.events, DefaultServerImage: "registry.test/metastore:1",
			Timeouts: f.limits(), RequeueIntervals: pace, Now: time.Now,
		},
		&controller.ScheduleReconciler{Client: c, APIReader: live, EventRecorder: f.events, RequeueIntervals: pace, Now: time.Now}
}

// start runs the backup and schedule controllers with the operator's RBAC permissions.
func (f *backupFixture) start() {
	GinkgoHelper()
	f.startBackupControllers(true)
}

func (f *backupFixture) startBackupControllers(schedules bool) {
	GinkgoHelper()
	mgr := newManager(operatorConfig, f.namespace)
	b, s := f.reconcilers(mgr.GetClient(), mgr.GetAPIReader())
	Expect(b.SetupWithManager(mgr)).To(Succeed())
	if schedules {
		Expect(s.SetupWithManager(mgr)).To(Succeed())
	}
	startManager(mgr)
}

func pvcDestination(name string, create bool) v1alpha1.BackupDestination {
	d := &v1alpha1.PVCDestination{ClaimName: name}
	if create {
		d.Create = &v1alpha1.CreatedClaim{Size: resource.MustParse("1Gi"), StorageClassName: ptr.To("fixed")}
	}
	return v1alpha1.BackupDestination{PVC: d}
}

func (f *backupFixture) createBackup(name string, change ...func(*v1alpha1.MetaStoreBackupSpec)) *v1alpha1.MetaStoreBackup {
	GinkgoHelper()
	b := &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name},
		Spec: v1alpha1.MetaStoreBackupSpec{
			ClusterRef:     v1alpha1.ClusterRef{Name: f.name},
			BackupSettings: v1alpha1.BackupSettings{Destination: pvcDestination("backups", true)},
		},
	}
	for _, fn := range change {
		fn(&b.Spec)
	}
	Expect(kube.Create(f.ctx, b)).To(Succeed())
	return b
}

// addCompleteBackup creates another complete backup of the cluster, so that the operator may delete the
// artifacts of the other backups.
func (f *backupFixture) addCompleteBackup() {
	GinkgoHelper()
	b := f.createBackup("kept")
	b.Status.Manifest = &v1alpha1.BackupManifest{ClusterID: "c1", CreatedAt: metav1.Now()}
	meta.SetStatusCondition(&b.Status.Conditions,
		metav1.Condition{Type: v1alpha1.ConditionComplete, Status: metav1.ConditionTrue, Reason: "Complete"})
	Expect(kube.Status().Update(f.ctx, b)).To(Succeed())
}

func (f *backupFixture) getBackup(name string) *v1alpha1.MetaStoreBackup {
	GinkgoHelper()
	b := &v1alpha1.MetaStoreBackup{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, b)).To(Succeed())
	return b
}

// awaitOutcome waits until the backup finishes with the given outcome.
func (f *backupFixture) awaitOutcome(name string, want backup.Outcome) *v1alpha1.MetaStoreBackup {
	GinkgoHelper()
	Eventually(func() backup.Outcome { return outcomeOf(f.getBackup(name)) }).WithTimeout(waitTimeout).
		Should(Equal(want), func() string { return fmt.Sprintf("%+v\n%v", f.getBackup(name).Status, f.events.all()) })
	return f.getBackup(name)
}

// awaitFailed waits until the backup fails with the given reason and message.
func (f *backupFixture) awaitFailed(name, reason, message string) {
	GinkgoHelper()
	b := f.awaitOutcome(name, backup.OutcomeFailed)
	for _, t := range []string{v1alpha1.ConditionFailed, v1alpha1.ConditionStalled, v1alpha1.ConditionReady} {
		c := meta.FindStatusCondition(b.Status.Conditions, t)
		Expect(c).NotTo(BeNil(), t)
		Expect(c.Reason).To(Equal(reason), "%+v", c)
		Expect(c.Message).To(ContainSubstring(message))
	}
	Expect(meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionReconciling)).To(BeNil())
	Expect(b.Status.CompletedAt).NotTo(BeNil())
	Eventually(f.events.all).WithTimeout(waitTimeout).Should(ContainElement(HavePrefix("Warning Backup " + reason + ": ")))
}

// fromBackup sets the source of a restore to a MetaStoreBackup.
func fromBackup(name string) func(*v1alpha1.MetaStoreRestoreSpec) {
	return func(s *v1alpha1.MetaStoreRestoreSpec) {
		s.Source = &v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: name}}
	}
}

func (f *backupFixture) awaitBackupGone(name string) {
	GinkgoHelper()
	Eventually(func() bool {
		return apierrors.IsNotFound(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, &v1alpha1.MetaStoreBackup{}))
	}).WithTimeout(waitTimeout).Should(BeTrue(), func() string { return fmt.Sprintf("%v", f.events.all()) })
}

func (f *backupFixture) jobNames() []string {
	list := &batchv1.JobList{}
	Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
	var out []string
	for _, j := range list.Items {
		out = append(out, j.Name)
	}
	return out
}

func withArtifactDeletion(s *v1alpha1.MetaStoreBackupSpec) {
	s.DeletionPolicy = v1alpha1.ArtifactDelete
}
func withoutRetries(s *v1alpha1.MetaStoreBackupSpec) { s.BackoffLimit = ptr.To(int32(0)) }
