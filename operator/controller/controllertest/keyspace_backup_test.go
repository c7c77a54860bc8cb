package controllertest

import (
	"fmt"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// createReadyKeyspace creates a MetaStoreKeyspace with a Ready status, and its Secret. The cluster that it
// references in another namespace does not exist.
func (f *backupFixture) createReadyKeyspace(name string, change ...func(*v1alpha1.MetaStoreKeyspace)) *v1alpha1.MetaStoreKeyspace {
	GinkgoHelper()
	k := &v1alpha1.MetaStoreKeyspace{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name},
		Spec:       v1alpha1.MetaStoreKeyspaceSpec{ClusterRef: v1alpha1.KeyspaceClusterRef{Namespace: "elsewhere", Name: "stores"}},
	}
	for _, fn := range change {
		fn(k)
	}
	Expect(kube.Create(f.ctx, k)).To(Succeed())
	Expect(kube.Create(f.ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name + "-keyspace", OwnerReferences: ownedByKeyspace(k)},
		StringData: map[string]string{"endpoint": "https://" + name + ".test:2379", "ca.crt": "a", "tls.crt": "b", "tls.key": "c"},
	})).To(Succeed())
	f.setKeyspaceReady(k, metav1.ConditionTrue, "Serving")
	return k
}

func ownedByKeyspace(k *v1alpha1.MetaStoreKeyspace) []metav1.OwnerReference {
	return []metav1.OwnerReference{*metav1.NewControllerRef(k, v1alpha1.GroupVersion.WithKind(v1alpha1.KindMetaStoreKeyspace))}
}

// setKeyspaceReady sets the Ready condition of a MetaStoreKeyspace.
func (f *backupFixture) setKeyspaceReady(k *v1alpha1.MetaStoreKeyspace, status metav1.ConditionStatus, reason string) {
	GinkgoHelper()
	k.Status.Keyspace, k.Status.SecretName = k.Name, k.Name+"-keyspace"
	meta.SetStatusCondition(&k.Status.Conditions,
		metav1.Condition{Type: v1alpha1.ConditionReady, Status: status, Reason: reason, Message: "it says so"})
	Expect(kube.Status().Update(f.ctx, k)).To(Succeed())
}

// forKeyspace restricts a backup to one keyspace.
func forKeyspace(name string) func(*v1alpha1.MetaStoreBackupSpec) {
	return func(s *v1alpha1.MetaStoreBackupSpec) {
		s.ClusterRef, s.KeyspaceRef = v1alpha1.ClusterRef{}, &v1alpha1.KeyspaceRef{Name: name}
	}
}

var _ = Describe("A backup of a keyspace", func() {
	It("needs only the Secret of the keyspace", happyPath, func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createReadyKeyspace("blue")
		f.start()
		f.createBackup("a", forKeyspace("blue"))
		b := f.awaitOutcome("a", backup.OutcomeComplete)
		Expect(b.Status.Location).To(Equal(fmt.Sprintf("pvc://backups/%s/blue/a/%.8s", f.namespace, b.UID)))
		Expect(f.store.args[0]).To(ContainElements("--endpoints=https://blue.test:2379",
			"--cacert=/etc/metastore/members/ca.crt", "--cert=/etc/metastore/members/tls.crt", "--key=/etc/metastore/members/tls.key"))
	})

	It("and a restore do not use the Secret of another keyspace", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createReadyKeyspace("green")
		blue := f.createReadyKeyspace("blue")
		blue.Status.SecretName = "green-keyspace"
		blue.Status.Conditions[0].ObservedGeneration = blue.Generation
		Expect(kube.Status().Update(ctx, blue)).To(Succeed())
		f.start()
		f.createBackup("a", forKeyspace("blue"))
		f.awaitBackupWaiting("a", "KeyspaceNotReady")

		f.startOperator()
		f.createBackupPVC("backups")
		(&keyspaceFixture{fixture: f.fixture}).createKeyspaceRestore("blue", "back", confirmed)
		Eventually(func() string {
			r := &v1alpha1.MetaStoreRestore{}
			Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "back"}, r)).To(Succeed())
			return conditionOf(r.Status.Conditions, v1alpha1.ConditionReady)
		}).WithTimeout(waitTimeout).Should(ContainSubstring("Secret green-keyspace does not belong to it"))
	})

	It("keeps its artifact if the only other backups are of a cluster with the same name", func(ctx SpecContext) {
		f := newBackupFixture(ctx)
		f.createAvailableCluster()
		f.addCompleteBackup()
		f.createReadyKeyspace(f.name)
		f.start()
		last := f.createBackup("last", withArtifactDeletion, forKeyspace(f.name))
		artifact := f.awaitOutcome("last", backup.OutcomeComplete).Status.Artifact
		Expect(kube.Delete(ctx, last)).To(Succeed())
		f.awaitBackupGone("last")
		Expect(f.store.has(artifact)).To(BeTrue())

		By("deleting the artifact once the keyspace has another backup")
		f.createBackup("other", forKeyspace(f.name))
		f.awaitOutcome("other", backup.OutcomeComplete)
		next := f.createBackup("next", withArtifactDeletion, forKeyspace(f.name))
		artifact = f.awaitOutcome("next", backup.OutcomeComplete).Status.Artifact
		Expect(kube.Delete(ctx, next)).To(Succeed())
		f.awaitBackupGone("next")
		Expect(f.store.has(artifact)).To(BeFalse())
	})

	It("is created by a schedule whose retention ignores other backups", func(ctx SpecContext) {
		f := newScheduleFixture(ctx)
		f.createReadyKeyspace(f.name)
		f.createSchedule(keepTwo, func(s *v1alpha1.MetaStoreBackupSchedule) { forKeyspace(f.name)(&s.Spec.Template.Spec) })
		clusterBackup := f.createBackup("of-the-cluster")
		patchObject(ctx, clusterBackup, func(b *v1alpha1.MetaStoreBackup) {
			b.Labels = map[string]string{v1alpha1.LabelSchedule: "hourly"}
		})
		f.awaitOutcome("of-the-cluster", backup.OutcomeComplete)
		for range 3 {
			f.now = f.now.Add(time.Hour)
			f.settle()
		}
		Expect(f.backupHours()).To(Equal([]string{"02", "03", "of-the-cluster"}))
		for _, b := range f.listBackups() {
			Expect(b.Spec.KeyspaceRef == nil).To(Equal(b.Name == "of-the-cluster"))
		}
		Expect(meta.IsStatusConditionTrue(f.schedule().Status.Conditions, v1alpha1.ConditionBackupCurrent)).To(BeTrue())
	})
})
