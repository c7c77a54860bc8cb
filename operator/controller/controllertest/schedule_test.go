package controllertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// scheduleFixture is a schedule whose clock the test controls. A running backup controller takes the backups
// that the schedule creates.
type scheduleFixture struct {
	*backupFixture
	now time.Time
	// crashes makes the operator crash after each mutating call.
	crashes      bool
	crashedAfter []string
}

func newScheduleFixture(ctx context.Context) *scheduleFixture {
	GinkgoHelper()
	f := &scheduleFixture{backupFixture: newBackupFixture(ctx), now: time.Now().Truncate(24 * time.Hour).Add(48*time.Hour + 30*time.Minute)}
	f.createAvailableCluster()
	f.startBackupControllers(false)
	return f
}

func (f *scheduleFixture) createSchedule(change ...func(*v1alpha1.MetaStoreBackupSchedule)) {
	GinkgoHelper()
	s := &v1alpha1.MetaStoreBackupSchedule{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "hourly"},
		Spec: v1alpha1.MetaStoreBackupScheduleSpec{
			Schedule: "0 * * * *",
			Template: v1alpha1.BackupTemplate{Spec: v1alpha1.MetaStoreBackupSpec{
				ClusterRef: v1alpha1.ClusterRef{Name: f.name}, DeletionPolicy: v1alpha1.ArtifactDelete,
				BackupSettings: v1alpha1.BackupSettings{Destination: pvcDestination("backups", true), BackoffLimit: ptr.To(int32(0))},
			}},
		},
	}
	for _, fn := range change {
		fn(s)
	}
	Expect(kube.Create(f.ctx, s)).To(Succeed())
}

func (f *scheduleFixture) schedule() *v1alpha1.MetaStoreBackupSchedule {
	GinkgoHelper()
	s := &v1alpha1.MetaStoreBackupSchedule{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "hourly"}, s)).To(Succeed())
	return s
}

func (f *scheduleFixture) editSchedule(fn func(*v1alpha1.MetaStoreBackupSchedule)) {
	GinkgoHelper()
	s := f.schedule()
	base := s.DeepCopy()
	fn(s)
	Expect(kube.Patch(f.ctx, s, client.MergeFrom(base))).To(Succeed())
}

// reconcileSchedule runs one reconcile with a new operator, and reports whether it changed anything.
func (f *scheduleFixture) reconcileSchedule() (changed bool) {
	GinkgoHelper()
	n := newCallRecorder(kube, f.fake)
	n.crashes = f.crashes
	defer func() {
		if v := recover(); v != nil {
			if _, ours := v.(crash); !ours {
				panic(v)
			}
			f.crashedAfter = append(f.crashedAfter, n.calls()[len(n.calls())-1])
			changed = true
		}
	}()
	_, s := f.reconcilers(n, n)
	s.Now = func() time.Time { return f.now }
	_, err := s.Reconcile(f.ctx, ctrl.Request{NamespacedName: client.ObjectKey{Namespace: f.namespace, Name: "hourly"}})
	Expect(err).NotTo(HaveOccurred())
	return len(n.calls()) > 0
}

// settle reconciles until the schedule is idle and no backup is running or being deleted.
func (f *scheduleFixture) settle() {
	GinkgoHelper()
	Eventually(func() string {
		for passes := 0; f.reconcileSchedule(); passes++ {
			Expect(passes).To(BeNumerically("<", 100), "the schedule does not settle")
		}
		if len(f.schedule().Status.Active) > 0 {
			return "backups are still running"
		}
		for _, b := range f.listBackups() {
			if b.DeletionTimestamp != nil {
				return "backups are being deleted"
			}
		}
		return ""
	}).WithTimeout(waitTimeout).Should(BeEmpty(), func() string { return fmt.Sprintf("%+v\n%v", f.schedule().Status, f.events.all()) })
}

func (f *scheduleFixture) listBackups() []v1alpha1.MetaStoreBackup {
	GinkgoHelper()
	list := &v1alpha1.MetaStoreBackupList{}
	Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
	return list.Items
}

// backupHours returns the scheduled hours of the existing backups, sorted.
func (f *scheduleFixture) backupHours() []string {
	GinkgoHelper()
	var out []string
	for _, b := range f.listBackups() {
		stamp := strings.TrimPrefix(b.Name, "hourly-")
		at, err := time.Parse("200601021504", stamp)
		if err != nil {
			out = append(out, stamp)
			continue
		}
		out = append(out, at.Format("15"))
	}
	slices.Sort(out)
	return out
}

var keepTwo = func(s *v1alpha1.MetaStoreBackupSchedule) {
	s.Spec.Retention = &v1alpha1.BackupRetention{KeepLast: ptr.To(int32(2))}
}

var _ = Describe("A backup schedule", func() {
	It("creates backups on schedule, and applies retention to them and their artifacts", happyPath, func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createSchedule(keepTwo)
		By("discarding a last successful backup dated in the future")
		stale := f.schedule()
		stale.Status.LastSuccessfulBackup, stale.Status.LastSuccessfulTime = "later", ptr.To(metav1.NewTime(f.now.AddDate(9, 0, 0)))
		Expect(kube.Status().Update(ctx, stale)).To(Succeed())
		for range 4 {
			f.settle()
			f.now = f.now.Add(time.Hour)
		}
		f.settle()
		Expect(f.backupHours()).To(Equal([]string{"03", "04"}))
		Expect(f.store.artifacts).To(HaveLen(2))
		s := f.schedule()
		Expect(s.Status.LastScheduleTime.UTC().Hour()).To(Equal(4))
		Expect(s.Status.NextScheduleTime.UTC().Hour()).To(Equal(5))
		Expect(s.Status.LastSuccessfulBackup).To(HavePrefix("hourly-"))
		for _, t := range []string{v1alpha1.ConditionReady, v1alpha1.ConditionBackupCurrent} {
			Expect(meta.IsStatusConditionTrue(s.Status.Conditions, t)).To(BeTrue(), "%s of %+v", t, s.Status.Conditions)
		}
		By("writing nothing when nothing changes")
		Expect(f.reconcileSchedule()).To(BeFalse())
		By("never deleting the last successful backup")
		f.store.setHooks(func(verb string) string { return map[string]string{"take": "DestinationFull"}[verb] }, nil)
		for range 5 {
			f.now = f.now.Add(time.Hour)
			f.settle()
		}
		Expect(f.backupHours()).To(Equal([]string{"03", "04", "07", "08", "09"}))
		c := meta.FindStatusCondition(f.schedule().Status.Conditions, v1alpha1.ConditionBackupCurrent)
		Expect(c.Status).To(Equal(metav1.ConditionFalse))
		Expect(c.Reason).To(Equal("BackupFailed"))
		Expect(c.Message).To(ContainSubstring("DestinationFull"))
		// The Ready condition is the one that kubectl get shows.
		reported := meta.FindStatusCondition(f.schedule().Status.Conditions, v1alpha1.ConditionReady)
		Expect(reported.Message).To(Equal(c.Message + "; for details, run: kubectl get metastorebackups -n " + f.namespace))
		Expect(f.events.all()).To(ContainElement(HavePrefix("Warning BackupCurrent BackupFailed: ")))
		By("keeping all backups when the schedule is deleted")
		Expect(kube.Delete(ctx, s)).To(Succeed())
		Consistently(f.listBackups).WithTimeout(time.Second).Should(HaveLen(5))
	})

	It("keeps a backup that a restore uses, regardless of retention", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createSchedule(keepTwo)
		f.now = f.now.Add(time.Hour)
		f.settle()
		f.createRestore(v1alpha1.RestoreInPlace, fromBackup(f.listBackups()[0].Name))
		for range 3 {
			f.now = f.now.Add(time.Hour)
			f.settle()
		}
		Expect(f.backupHours()).To(Equal([]string{"01", "03", "04"}))
	})

	It("creates one backup per backup-now value, and runs only the latest missed backup", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) {
			s.Spec.Suspend, s.Annotations = true, map[string]string{v1alpha1.AnnotationBackupNow: "a"}
		})
		f.settle()
		f.settle()
		Expect(f.listBackups()).To(HaveLen(1))
		f.now = f.now.Add(5 * time.Hour)
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Suspend = false })
		f.settle()
		Expect(f.backupHours()).To(ConsistOf("05", HavePrefix("now-")))
		Expect(f.schedule().Status.BackupNow).To(Equal("a"))

		By("recreating the schedule as Velero does")
		original := f.schedule()
		Expect(kube.Delete(ctx, original)).To(Succeed())
		f.createSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Suspend, s.Annotations = true, original.Annotations })
		f.settle()
		Expect(f.listBackups()).To(HaveLen(2))
	})

	It("waits for a running backup or replaces it, according to the concurrency policy", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createSchedule()
		f.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		f.now = f.now.Add(time.Hour)
		Eventually(f.reconcileSchedule).WithTimeout(waitTimeout).Should(BeFalse())
		f.now = f.now.Add(time.Hour)
		Eventually(f.reconcileSchedule).WithTimeout(waitTimeout).Should(BeFalse())
		Expect(f.backupHours()).To(Equal([]string{"01"}))
		Eventually(f.listBackups).WithTimeout(waitTimeout).
			Should(ConsistOf(HaveField("Status.StartedAt", Not(BeNil()))), "a backup that has not started leaves nothing to delete")
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.ConcurrencyPolicy = v1alpha1.BackupReplace })
		Eventually(func() []string { f.reconcileSchedule(); return f.backupHours() }).WithTimeout(waitTimeout).Should(Equal([]string{"02"}))
		f.store.setHooks(nil, func(string) bool { return false })
		f.settle()
		Expect(f.store.recordedCalls()).To(ConsistOf(HavePrefix("delete hourly-"), HavePrefix("take hourly-")))
	})

	It("reports an invalid cron expression or time zone, and resumes once it is fixed", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.Schedule = "61 * * * *" })
		f.reconcileSchedule()
		s := f.schedule()
		c := meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionStalled)
		Expect(c).NotTo(BeNil())
		Expect(c.Reason).To(Equal("ScheduleInvalid"))
		Expect(c.Message).To(HavePrefix("spec.schedule is 61 * * * *, which is not a valid cron expression"))
		Expect(meta.IsStatusConditionFalse(s.Status.Conditions, v1alpha1.ConditionReady)).To(BeTrue())
		Expect(f.events.all()).To(ContainElement(HavePrefix("Warning Stalled ScheduleInvalid: ")))
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) {
			s.Spec.Schedule, s.Spec.TimeZone = "@hourly", "Europe/Atlantis"
		})
		f.reconcileSchedule()
		Expect(meta.FindStatusCondition(f.schedule().Status.Conditions, v1alpha1.ConditionStalled).Message).
			To(HavePrefix("spec.timeZone is Europe/Atlantis"))
		f.editSchedule(func(s *v1alpha1.MetaStoreBackupSchedule) { s.Spec.TimeZone = "" })
		f.now = f.now.Add(time.Hour)
		f.settle()
		Expect(f.backupHours()).To(Equal([]string{"01"}))
		Expect(meta.FindStatusCondition(f.schedule().Status.Conditions, v1alpha1.ConditionStalled)).To(BeNil())
	})

	It("survives an operator that crashes after each write", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.crashes = true
		f.createSchedule(keepTwo, func(s *v1alpha1.MetaStoreBackupSchedule) {
			s.Annotations = map[string]string{v1alpha1.AnnotationBackupNow: "a"}
		})
		for range 3 {
			f.settle()
			f.now = f.now.Add(time.Hour)
		}
		f.settle()
		Expect(f.backupHours()).To(Equal([]string{"02", "03"}))
		// Five backups were created, and three were deleted.
		Expect(f.store.recordedCalls()).To(HaveLen(8), "%v", f.store.recordedCalls())
		for _, call := range []string{"create hourly-now-", "create hourly-2", "delete hourly-now-", "status hourly"} {
			Expect(f.crashedAfter).To(ContainElement(HavePrefix(call)), "%v", f.crashedAfter)
		}
	})
})

var _ = Describe("A backup whose operator crashes after each write", func() {
	It("completes and is deleted normally", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		b := f.createBackup("a", withArtifactDeletion)
		crashedAfter := f.reconcileBackupUntil("a", func() bool {
			return outcomeOf(f.getBackup("a")) == backup.OutcomeComplete && len(f.jobNames()) == 0
		})
		Expect(f.getBackup("a").Status.Manifest).NotTo(BeNil())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		crashedAfter = append(crashedAfter, f.reconcileBackupUntil("a", func() bool { return len(f.listBackups()) == 1 })...)
		Expect(f.store.recordedCalls()).To(Equal([]string{"take a", "delete a"}))
		Expect(crashedAfter).
			To(ContainElements("patch a", "create backups", "create a-take", "status a", "delete a-take", "create a-delete"))
	})
})

var _ = Describe("A backup that is gone", func() {
	It("gets no second deletion Job from an operator with a stale cache", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		f.store.setHooks(nil, func(verb string) bool { return verb == "delete" })
		f.start()
		b := f.createBackup("a", withArtifactDeletion)
		f.awaitOutcome("a", backup.OutcomeComplete)
		// The Job of a backup that is already being deleted would remain until the backup is gone.
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		Expect(kube.Delete(ctx, b)).To(Succeed())
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(ConsistOf("a-delete"))
		stale := f.getBackup("a")
		f.store.setHooks(nil, func(string) bool { return false })
		f.awaitBackupGone("a")
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		recorder := newCallRecorder(interceptor.NewClient(kube, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
				if b, ok := o.(*v1alpha1.MetaStoreBackup); ok {
					stale.DeepCopyInto(b)
					return nil
				}
				return c.Get(ctx, key, o, options...)
			},
		}), f.fake)
		r, _ := f.reconcilers(recorder, kube)
		_, err := r.Reconcile(ctx, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(b)})
		Expect(recorder.calls()).NotTo(ContainElement("create a-delete"))
		Expect(err).NotTo(HaveOccurred())
	})
})

var _ = Describe("A backup that is complete", func() {
	It("is not taken again by an operator with a stale cache", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.start()
		stale := f.createBackup("a")
		f.awaitOutcome("a", backup.OutcomeComplete)
		Eventually(f.jobNames).WithTimeout(waitTimeout).Should(BeEmpty())
		var created []string
		r, _ := f.reconcilers(interceptor.NewClient(kube, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
				if b, ok := o.(*v1alpha1.MetaStoreBackup); ok {
					stale.DeepCopyInto(b)
					return nil
				}
				return c.Get(ctx, key, o, options...)
			},
			Create: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.CreateOption) error {
				created = append(created, o.GetName())
				return c.Create(ctx, o, options...)
			},
		}), kube)
		_, err := r.Reconcile(ctx, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(stale)})
		Expect(err).NotTo(HaveOccurred())
		Expect(created).To(BeEmpty())
	})
})

func (f *backupFixture) listBackups() []v1alpha1.MetaStoreBackup {
	return (&scheduleFixture{backupFixture: f}).listBackups()
}

// reconcileBackupUntil reconciles until done returns true, and returns the mutating calls. Each operator
// crashes after its first mutating call.
func (f *backupFixture) reconcileBackupUntil(name string, done func() bool) (crashedAfter []string) {
	GinkgoHelper()
	reconcileOnce := func() {
		n := newCallRecorder(kube, f.fake)
		n.crashes = true
		defer func() {
			if v := recover(); v != nil {
				if _, ours := v.(crash); !ours {
					panic(v)
				}
				crashedAfter = append(crashedAfter, n.calls()[len(n.calls())-1])
			}
		}()
		r, _ := f.reconcilers(n, kube)
		// The error is ignored, because a failed reconcile is retried, as in production.
		_, _ = r.Reconcile(f.ctx, ctrl.Request{NamespacedName: client.ObjectKey{Namespace: f.namespace, Name: name}})
	}
	Eventually(func() bool { reconcileOnce(); return done() }).WithTimeout(waitTimeout).
		Should(BeTrue(), func() string { return fmt.Sprintf("%v\n%v", crashedAfter, f.events.all()) })
	return crashedAfter
}
