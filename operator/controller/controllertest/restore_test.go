package controllertest

import (
	"context"
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
)

// restoreReconciler returns a restore reconciler with short timeouts.
func (f *fixture) restoreReconciler(c client.Client, live client.Reader) *controller.RestoreReconciler {
	pace := f.reconciler(c, live, f.fake).RequeueIntervals
	return &controller.RestoreReconciler{
		ResolveMemberConnection: f.connector(c, live), NewRestoreRecordsClient: f.restoreRecords,
		Client: c, APIReader: live, EventRecorder: f.events, DefaultServerImage: "registry.test/metastore:1", RequeueIntervals: pace,
		QueryHighestKeyspaceRevision: func(context.Context, *v1alpha1.MetaStoreCluster) (int64, error) {
			return membersKeyspaceRevision, nil
		},
		Now: func() time.Time { return time.Now().Add(time.Duration(f.clockOffset.Load())) },
		Timeouts: restore.Timeouts{
			MissingObjectTimeout: time.Second, MemberStopTimeout: waitTimeout, JobPodStartTimeout: waitTimeout,
			MemberStartTimeout: f.serveTimeout, JobTimeout: waitTimeout,
		},
	}
}

// createBackupPVC creates a PVC and returns it as a backup destination.
func (f *fixture) createBackupPVC(name string) v1alpha1.BackupDestination {
	pvc := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
			},
		},
	}
	Expect(kube.Create(f.ctx, pvc)).To(Succeed())
	return v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: name}}
}

// createRestore creates a MetaStoreRestore named "r" that reads an artifact, if the mode needs one.
func (f *fixture) createRestore(mode v1alpha1.RestoreMode, change ...func(*v1alpha1.MetaStoreRestoreSpec)) {
	GinkgoHelper()
	r := &v1alpha1.MetaStoreRestore{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "r"},
		Spec:       v1alpha1.MetaStoreRestoreSpec{Mode: mode, ClusterName: f.name},
	}
	if mode != v1alpha1.RestoreNewCluster {
		r.Spec.ConfirmClusterName = f.name
	}
	if mode != v1alpha1.RestoreForceNewCluster {
		pvc := &corev1.PersistentVolumeClaim{}
		if err := kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "backups"}, pvc); apierrors.IsNotFound(err) {
			f.createBackupPVC("backups")
		}
		to := v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "backups"}}
		r.Spec.Source = &v1alpha1.RestoreSource{Artifact: &v1alpha1.ArtifactSource{Destination: to, Name: "a/b/c"}}
	}
	for _, fn := range change {
		fn(&r.Spec)
	}
	Expect(kube.Create(f.ctx, r)).To(Succeed())
}

func (f *fixture) getRestore() *v1alpha1.MetaStoreRestore {
	r := &v1alpha1.MetaStoreRestore{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "r"}, r)).To(Succeed())
	return r
}

// awaitRestore waits until the restore finishes with the given outcome, and returns that condition.
func (f *fixture) awaitRestore(outcome string) *metav1.Condition {
	GinkgoHelper()
	ended := func(r *v1alpha1.MetaStoreRestore) bool {
		return meta.IsStatusConditionTrue(r.Status.Conditions, outcome) && !hasRestoreFinalizer(r)
	}
	Eventually(func() bool {
		r := &v1alpha1.MetaStoreRestore{}
		// Poll the cache while the restore runs, to save requests, and then confirm the outcome with the API
		// server.
		err := f.kubelet.client.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "r"}, r)
		return err == nil && ended(r) && ended(f.getRestore())
	}).WithTimeout(waitTimeout).Should(BeTrue(), func() string {
		return fmt.Sprintf("restore %+v\ncluster %+v\nchanges %v\nevents %v", f.getRestore().Status,
			f.cluster().Status, f.fake.ChangeLog(), f.events.all())
	})
	return meta.FindStatusCondition(f.getRestore().Status.Conditions, outcome)
}

func (f *fixture) restoreSteps() []v1alpha1.RestoreStepName {
	var out []v1alpha1.RestoreStepName
	for _, s := range f.getRestore().Status.Steps {
		Expect(s.CompletedAt).NotTo(BeNil())
		out = append(out, s.Name)
	}
	return out
}

func bootstrapFrom(name string) func(*v1alpha1.MetaStoreCluster) {
	return func(c *v1alpha1.MetaStoreCluster) { c.Spec.Bootstrap = &v1alpha1.BootstrapSpec{Restore: name} }
}

// twoLearnersJoin lists the membership changes that add and promote two learners.
var twoLearnersJoin = []string{"add x-1", "promote x-1", "add x-2", "promote x-2"}

var _ = Describe("A restore", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(ctx)
		f.useArtifact(fakeArtifact{})
	})

	It("bootstraps a new cluster that waits for it", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3, bootstrapFrom("r"))
		Eventually(func() string {
			if c := meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionReady); c != nil {
				return c.Reason
			}
			return ""
		}).WithTimeout(waitTimeout).Should(Equal(v1alpha1.ReasonAwaitingRestore))
		Expect(f.pvcs()).To(BeEmpty())
		f.createRestore(v1alpha1.RestoreNewCluster)
		f.awaitReady()
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))
		Expect(f.fake.ChangeLog()).To(Equal(append([]string{"restore x-0"}, twoLearnersJoin...)))
		Expect(f.restoreSteps()).To(Equal([]v1alpha1.RestoreStepName{"Prepare", "Verify", "Fill", "Start", "Finish"}))
		Expect(f.getRestore().Status.Revision).To(Equal(5 + v1alpha1.DefaultRevisionBump))
		Expect(f.cluster().Status.Revision).To(BeNumerically(">=", 5+v1alpha1.DefaultRevisionBump))
		for _, pvc := range f.pvcs() {
			Expect(pvc.Annotations).NotTo(HaveKey(plan.AnnotationRestore))
			Expect(pvc.Annotations[annotationToken]).To(ContainSubstring(string(f.getRestore().UID)))
		}
		Expect(f.jobs()).To(BeEmpty(), "their pods would hold the volumes")
		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		f.expectNothingWritten()
	})

	It("fails if a deleted cluster with the same name left its volumes", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		f.createRestore(v1alpha1.RestoreNewCluster)
		f.create(1, bootstrapFrom("r"))
		f.awaitStalled("ClusterHasData", "cannot bootstrap from restore r because volumes of a previous cluster with the same name exist")
		Expect(f.awaitRestore(v1alpha1.ConditionFailed).Reason).To(Equal("ClusterHasData"))
		Expect(f.pods()).To(BeEmpty())
		Expect(f.pvcs()).To(HaveLen(1))

		By("following the advice: deleting the PVCs and recreating the restore")
		pvc := f.pvcs()["data-x-0"]
		Expect(kube.Delete(ctx, &pvc)).To(Succeed())
		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		Eventually(f.pvcs).WithTimeout(waitTimeout).Should(BeEmpty())
		f.createRestore(v1alpha1.RestoreNewCluster)
		f.awaitReady()
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))

		By("keeping the newer data when the cluster is recreated")
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		f.create(1, bootstrapFrom("r"))
		f.awaitReady()
	})

	It("restores the first member in place, and only then replaces the others", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3)
		f.awaitReady()
		Expect(f.fake.CommitWrites(1000)).To(BeTrue())
		before, id, pvcs := len(f.fake.ChangeLog()), f.cluster().Status.ClusterID, f.pvcs()
		f.createRestore(v1alpha1.RestoreInPlace)
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))
		f.awaitReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal(append([]string{"restore x-0", "finish"}, twoLearnersJoin...)))
		Expect(f.restoreSteps()).To(Equal([]v1alpha1.RestoreStepName{"Prepare", "Verify", "Stop", "Fill", "Start", "Finish"}))
		Expect(f.cluster().Status.ClusterID).NotTo(Equal(id))
		Expect(f.pvcs()["data-x-0"].UID).To(Equal(pvcs["data-x-0"].UID))
		Expect(f.pvcs()["data-x-1"].UID).NotTo(Equal(pvcs["data-x-1"].UID))
		for name, pvc := range f.pvcs() {
			Expect(pvc.Annotations[annotationRequests]).To(HavePrefix("restore/r/"), name)
		}
		Expect(f.lastJobArgs("verify")).To(ContainElement("--cluster-id=" + id))
		Expect(f.lastJobArgs("restore")).To(ContainElement("--bump-revision=1000000000"))
	})

	DescribeTable("is rejected before anything is changed",
		func(ctx SpecContext, reason string, prepare func(), change func(*v1alpha1.MetaStoreRestoreSpec)) {
			f.ctx = ctx
			f.startOperator()
			f.create(1)
			f.awaitReady()
			before, pods := len(f.fake.ChangeLog()), f.pods()
			prepare()
			f.createRestore(v1alpha1.RestoreInPlace, change)
			Expect(f.awaitRestore(v1alpha1.ConditionFailed).Reason).To(Equal(reason))
			Expect(meta.FindStatusCondition(f.getRestore().Status.Conditions, v1alpha1.ConditionStalled).Reason).To(Equal(reason))
			Expect(f.events.all()).To(ContainElement(HavePrefix("Warning Stalled " + reason)))
			Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
			for name, pod := range f.pods() {
				Expect(pod.UID).To(Equal(pods[name].UID))
			}
			for _, pvc := range f.pvcs() {
				Expect(pvc.Annotations).NotTo(HaveKey(plan.AnnotationRestore))
			}
			Expect(f.notConvergedReason(f.cluster())).To(BeEmpty())
		},
		Entry("when the artifact is corrupt", "Corrupt",
			func() { f.useArtifact(fakeArtifact{failureReasons: map[string]string{"verify": "Corrupt"}}) },
			func(*v1alpha1.MetaStoreRestoreSpec) {}),
		Entry("when the decryption key is missing", "WrongKey",
			func() { f.useArtifact(fakeArtifact{encryption: "age"}) },
			func(*v1alpha1.MetaStoreRestoreSpec) {}),
		Entry("when the revision would decrease", "RevisionBehind",
			func() { Expect(f.fake.CommitWrites(1000)).To(BeTrue()); f.awaitRevision(1000) },
			func(s *v1alpha1.MetaStoreRestoreSpec) { s.RevisionBump = ptr.To(int64(10)) }),
	)

	It("reports that it waits while its cluster is paused or a Secret is missing", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = true })
		f.createRestore(v1alpha1.RestoreInPlace, func(s *v1alpha1.MetaStoreRestoreSpec) {
			s.Encryption = &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}}
		})
		Eventually(func() string {
			return conditionOf(f.getRestore().Status.Conditions, v1alpha1.ConditionReady)
		}).WithTimeout(waitTimeout).Should(HavePrefix("False Paused: "))
		Expect(f.jobs()).To(BeEmpty())

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = false })
		Expect(f.awaitRestoreStalled("SecretMissing")).To(Equal("Secret age does not exist or has no key identity"))
		Expect(f.jobs()).To(BeEmpty())
		Expect(kube.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "age"},
			StringData: map[string]string{"identity": "AGE-SECRET-KEY-1"},
		})).To(Succeed())
		f.awaitRestore(v1alpha1.ConditionComplete)
	})

	It("stops no member if the first member's node cannot mount the source volume", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		pods := f.pods()
		f.createBackupPVC("backups")
		f.createBackupPVC("copy")
		f.bindToNode("x-0", nodeName)
		f.bindPVCToNode("backups", "another")
		f.bindPVCToNode("copy", nodeName)
		f.createRestore(v1alpha1.RestoreInPlace)
		Expect(f.awaitRestoreStalled("VolumesApart")).
			To(Equal("No node can mount both the source PVC backups and the first member's PVC data-x-0; " +
				"copy the backup to a volume that the first member's node can mount, or to a bucket"))
		Expect(f.jobs()).To(BeEmpty())
		Expect(f.pods()["x-0"].UID).To(Equal(pods["x-0"].UID))
		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()

		f.createRestore(v1alpha1.RestoreInPlace, func(s *v1alpha1.MetaStoreRestoreSpec) {
			s.Source.Artifact.Destination.PVC.ClaimName = "copy"
		})
		f.awaitRestore(v1alpha1.ConditionComplete)
		f.awaitReady()
	})

	It("reads a MetaStoreBackup once it is Complete, with its encryption key", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		Expect(kube.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "age"},
			StringData: map[string]string{"identity": "AGE-SECRET-KEY-1"},
		})).To(Succeed())
		f.createRestore(v1alpha1.RestoreInPlace, func(s *v1alpha1.MetaStoreRestoreSpec) {
			s.Source = &v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: "nightly"}}
			s.PreRestoreBackup = &v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "before"}}
		})
		f.awaitRestoreStalled("BackupMissing")
		b := &v1alpha1.MetaStoreBackup{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "nightly"},
			Spec: v1alpha1.MetaStoreBackupSpec{ClusterRef: v1alpha1.ClusterRef{Name: f.name}, BackupSettings: v1alpha1.BackupSettings{
				Destination: v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "backups", SubPath: "a"}},
				Encryption:  &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}},
			}},
		}
		Expect(kube.Create(ctx, b)).To(Succeed())
		f.awaitRestoreStalled("BackupIncomplete")
		f.finishBackup("nightly", v1alpha1.ConditionComplete)
		By("encrypting the pre-restore backup too")
		f.awaitRestoreStalled("SecretMissing")
		Expect(kube.Patch(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "age"}},
			client.RawPatch("application/merge-patch+json", []byte(`{"stringData":{"recipients":"age1"}}`)))).To(Succeed())
		name, before := fmt.Sprintf("r-before-%.8s", f.getRestore().UID), &v1alpha1.MetaStoreBackup{}
		Eventually(func() error {
			return kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, before)
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(before.Spec.Encryption).To(Equal(b.Spec.Encryption))
		f.createBackupPVC("before")
		f.finishBackup(name, v1alpha1.ConditionComplete)
		f.awaitRestore(v1alpha1.ConditionComplete)
		Expect(f.lastJobArgs("restore")).
			To(ContainElements(fmt.Sprintf("a/%s/x/nightly/%.8s", f.namespace, b.UID), "--from=/backup",
				"--age-identity-file=/etc/metastore/age/identity"))
	})

	DescribeTable("takes a pre-restore backup if requested", func(ctx SpecContext, backup string, pvc bool) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		before := len(f.fake.ChangeLog())
		if pvc {
			f.createBackupPVC("before")
		}
		f.createRestore(v1alpha1.RestoreInPlace, func(s *v1alpha1.MetaStoreRestoreSpec) {
			s.PreRestoreBackup = &v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "before"}}
		})
		name := fmt.Sprintf("r-before-%.8s", f.getRestore().UID)
		b := &v1alpha1.MetaStoreBackup{}
		Eventually(func() error {
			return kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, b)
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(b.Spec.ClusterRef.Name).To(Equal(f.name))
		Expect(b.Spec.Destination.PVC.ClaimName).To(Equal("before"))
		Expect(b.OwnerReferences).To(BeEmpty(), "it outlives the restore")
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
		f.finishBackup(name, backup)
		Expect(f.awaitRestore(v1alpha1.ConditionFailed).Reason).To(Equal("PreRestoreBackupFailed"))
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
		f.awaitReady()
	},
		Entry("and changes nothing if the backup fails", v1alpha1.ConditionFailed, true),
		Entry("and changes nothing if the backup's PVC is gone", v1alpha1.ConditionComplete, false),
	)

	It("is rolled back if it is deleted while running", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		ids := f.memberIDs()
		f.useArtifact(fakeArtifact{hang: "restore"})
		f.createRestore(v1alpha1.RestoreInPlace)
		Eventually(func() types.UID { return f.jobs()["r-fill"].UID }).WithTimeout(waitTimeout).ShouldNot(BeEmpty())
		Expect(f.pods()).To(BeEmpty(), "no member may run while the volume is written")
		Expect(kube.Delete(ctx, f.getRestore())).To(Succeed())
		f.awaitNoRestore()
		f.awaitReady()
		Expect(f.memberIDs()).To(Equal(ids))
	})

	It("switches to a new image if its Job's image cannot be pulled", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, bootstrapFrom("r"), func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore" + missingTag })
		f.createRestore(v1alpha1.RestoreNewCluster)
		Eventually(func() string {
			if c := meta.FindStatusCondition(f.getRestore().Status.Conditions, v1alpha1.ConditionReady); c != nil {
				return c.Message
			}
			return ""
		}).WithTimeout(waitTimeout).Should(ContainSubstring("no such image"))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/metastore:there" })
		f.awaitReady()
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Reason).To(Equal("Restored"))
	})
})

// awaitRestoreStalled waits until the restore is stalled for a reason, and returns the message.
func (f *fixture) awaitRestoreStalled(reason string) (message string) {
	GinkgoHelper()
	Eventually(func() string {
		c := meta.FindStatusCondition(f.getRestore().Status.Conditions, v1alpha1.ConditionStalled)
		if c == nil {
			return ""
		}
		message = c.Message
		return c.Reason
	}).WithTimeout(waitTimeout).Should(Equal(reason))
	return message
}

// finishBackup marks a backup as finished, as the backup controller would.
func (f *fixture) finishBackup(name, outcome string) {
	GinkgoHelper()
	b := &v1alpha1.MetaStoreBackup{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, b)).To(Succeed())
	base := b.DeepCopy()
	meta.SetStatusCondition(&b.Status.Conditions,
		metav1.Condition{Type: outcome, Status: metav1.ConditionTrue, Reason: "Ended", Message: "it has ended"})
	Expect(kube.Status().Patch(f.ctx, b, client.MergeFrom(base))).To(Succeed())
}

// awaitNoRestore waits until the restore and its Jobs are deleted.
func (f *fixture) awaitNoRestore() {
	GinkgoHelper()
	Eventually(func() bool {
		err := kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: "r"}, &v1alpha1.MetaStoreRestore{})
		return apierrors.IsNotFound(err) && len(f.jobs()) == 0
	}).WithTimeout(waitTimeout).Should(BeTrue())
}

// awaitRevision waits until the cluster has reported a revision.
func (f *fixture) awaitRevision(atLeast int64) {
	GinkgoHelper()
	Eventually(func() int64 { return f.cluster().Status.Revision }).WithTimeout(waitTimeout).Should(BeNumerically(">=", atLeast))
}
