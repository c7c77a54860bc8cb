package controllertest

import (
	"context"
	"fmt"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/resources"
)

func withKeyspaceFinalBackup(k *v1alpha1.MetaStoreKeyspace) {
	k.Spec.DeletionPolicy = v1alpha1.KeyspaceBackup
	k.Spec.DeletionBackup = &v1alpha1.BackupSettings{Destination: pvcDestination("backups", true)}
}

// The fake backups in these specs always report revision 42.
var _ = Describe("A keyspace with a final backup", Ordered, func() {
	var f *keyspaceFixture
	var b *backupFixture
	BeforeAll(func(ctx SpecContext) {
		f = newKeyspaceFixture(context.WithoutCancel(ctx), withMutualTLS)
		b = &backupFixture{fixture: f.fixture, store: newFakeStore()}
		f.kubelet.setJobCommand(b.store.run)
		b.start()
	})
	write := func(ctx context.Context, name string, keys int) {
		GinkgoHelper()
		s := f.secret(name + "-keyspace")
		c := f.connectTo(s, s)
		for i := range keys {
			_, err := c.Put(ctx, fmt.Sprint(i), "x")
			Expect(err).NotTo(HaveOccurred())
		}
	}

	It("is deleted once the backup contains all writes", func(ctx SpecContext) {
		f.createKeyspace("saved", withKeyspaceFinalBackup)
		f.awaitKeyspace("saved")
		write(ctx, "saved", 3)
		f.deleteKeyspace(ctx, "saved")
		_, err := f.serverKeyspace("saved")
		Expect(err).To(MatchError(member.ErrKeyspaceNotFound))
		Expect(b.store.recordedCalls()).To(ConsistOf(HavePrefix("take " + resources.KeyspaceName(f.namespace, "saved") + "-final-")))
	})

	It("is kept while its backups miss writes, until the user decides", func(ctx SpecContext) {
		f.createKeyspace("busy", withKeyspaceFinalBackup)
		f.awaitKeyspace("busy")
		write(ctx, "busy", 50)
		Expect(kube.Delete(ctx, f.keyspace("busy"))).To(Succeed())
		name := resources.KeyspaceName(f.namespace, "busy")
		Eventually(f.keyspaceCondition("busy", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).Should(
			HavePrefix("True LastBackupFailed: Cannot delete keyspace " + name +
				" yet, because it has changed since its final backup " + name + "-final-"))
		Expect(b.store.recordedCalls()).To(ContainElement(HaveSuffix("-2")))
		patchObject(ctx, f.keyspace("busy"), func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.DeletionPolicy = v1alpha1.KeyspaceRetain })
		f.awaitGone(ctx, "busy")
		kept, err := f.serverKeyspace("busy")
		Expect(err).NotTo(HaveOccurred())
		Expect(kept.Revision).To(BeEquivalentTo(51))
	})

	It("is backed up again if a user was added meanwhile", func(ctx SpecContext) {
		f.createKeyspace("shared", withKeyspaceFinalBackup)
		f.awaitKeyspace("shared")
		b.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		Expect(kube.Delete(ctx, f.keyspace("shared"))).To(Succeed())
		name := resources.KeyspaceName(f.namespace, "shared")
		Eventually(f.keyspaceCondition("shared", v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
			Should(HavePrefix("False LastBackup: Keyspace " + name + " will be deleted after MetaStoreBackup "))
		s := f.secret("shared-keyspace")
		_, err := f.connectTo(s, s).UserAdd(ctx, "somebody", "secret")
		Expect(err).NotTo(HaveOccurred())
		b.store.setHooks(nil, func(string) bool { return false })
		f.awaitGone(ctx, "shared")
		Expect(b.store.recordedCalls()).To(ContainElement(SatisfyAll(HavePrefix("take "+name), HaveSuffix("-2"))))
	})

	It("keeps its Secret for the backup if it is deleted in the foreground", func(ctx SpecContext) {
		f.createKeyspace("tidy", withKeyspaceFinalBackup)
		f.awaitKeyspace("tidy")
		b.store.setHooks(nil, func(verb string) bool { return verb == "take" })
		Expect(kube.Delete(ctx, f.keyspace("tidy"), client.PropagationPolicy(metav1.DeletePropagationForeground))).To(Succeed())
		Eventually(func() *metav1.Time {
			return f.secret("tidy-keyspace").DeletionTimestamp
		}).WithTimeout(waitTimeout).ShouldNot(BeNil(), "the Secret was not marked for deletion")
		Eventually(f.keyspaceCondition("tidy", v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
			Should(ContainSubstring("will be deleted after MetaStoreBackup "))
		Expect(f.secret("tidy-keyspace").Data).To(HaveKey("endpoint"))
		b.store.setHooks(nil, func(string) bool { return false })
		f.awaitGone(ctx, "tidy")
		_, err := f.serverKeyspace("tidy")
		Expect(err).To(MatchError(member.ErrKeyspaceNotFound))
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "tidy-keyspace"}, &corev1.Secret{})).NotTo(Succeed())
	})

	It("recreates a deleted Secret", func(ctx SpecContext) {
		f.createKeyspace("opened", withKeyspaceFinalBackup)
		f.awaitKeyspace("opened")
		was := f.secret("opened-keyspace")
		Expect(kube.Delete(ctx, was)).To(Succeed())
		Eventually(func() (types.UID, error) {
			s := &corev1.Secret{}
			err := kube.Get(ctx, client.ObjectKeyFromObject(was), s)
			return s.UID, client.IgnoreNotFound(err)
		}).WithTimeout(waitTimeout).ShouldNot(Or(Equal(was.UID), BeEmpty()))
		Expect(f.secret("opened-keyspace").Finalizers).To(ConsistOf(v1alpha1.FinalizerKeyspace))
	})

	It("adopts its Secret when both are restored without UID, owner and status", func(ctx SpecContext) {
		f.createKeyspace("restored", withKeyspaceFinalBackup)
		f.awaitKeyspace("restored")
		k, s := f.keyspace("restored"), f.secret("restored-keyspace")
		patchObject(ctx, f.keyspace("restored"), func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.DeletionPolicy = v1alpha1.KeyspaceRetain })
		f.deleteKeyspace(ctx, "restored")
		awaitDeleted(ctx, s)

		Expect(kube.Create(ctx, &corev1.Secret{ObjectMeta: asRestored(s), Data: s.Data})).To(Succeed())
		Expect(kube.Create(ctx, &v1alpha1.MetaStoreKeyspace{ObjectMeta: asRestored(k), Spec: k.Spec})).To(Succeed())
		f.awaitKeyspace("restored")
		Expect(f.tryAccess(s, s)()).To(Succeed())
		Expect(metav1.IsControlledBy(f.secret(s.Name), f.keyspace("restored"))).To(BeTrue())
	})

	It("reports that no backup can run in a terminating namespace", func(ctx SpecContext) {
		n := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "t-"}}
		Expect(kube.Create(ctx, n)).To(Succeed())
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.AllowedNamespaces = &v1alpha1.AllowedNamespaces{From: v1alpha1.NamespacesAll}
		})
		k := &v1alpha1.MetaStoreKeyspace{
			ObjectMeta: metav1.ObjectMeta{Namespace: n.Name, Name: "blue"},
			Spec:       v1alpha1.MetaStoreKeyspaceSpec{ClusterRef: v1alpha1.KeyspaceClusterRef{Namespace: f.namespace, Name: f.name}},
		}
		withKeyspaceFinalBackup(k)
		Expect(kube.Create(ctx, k)).To(Succeed())
		ready := func() string {
			f.reconcileKeyspaceAndCrash(ctx, k)
			Expect(kube.Get(ctx, client.ObjectKeyFromObject(k), k)).To(Succeed())
			return conditionOf(k.Status.Conditions, v1alpha1.ConditionReady)
		}
		Eventually(ready).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		Expect(kube.Delete(ctx, n)).To(Succeed())
		Eventually(func() bool { // until then, the operator tries to recreate the Secret, which is forbidden
			Expect(kube.Get(ctx, client.ObjectKeyFromObject(k), k)).To(Succeed())
			return k.DeletionTimestamp != nil
		}).WithTimeout(waitTimeout).Should(BeTrue())
		Eventually(func() bool { // the Secret may be deleted later, which would fail the patch of a single reconcile
			s := &corev1.Secret{}
			Expect(kube.Get(ctx, client.ObjectKey{Namespace: n.Name, Name: "blue-keyspace"}, s)).To(Succeed())
			return s.DeletionTimestamp != nil
		}).WithTimeout(waitTimeout).Should(BeTrue())
		Eventually(ready).WithTimeout(waitTimeout).
			Should(HavePrefix("False NamespaceDeleted: Cannot take the final backup, because the namespace is being deleted"))
		patchObject(ctx, k, func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.DeletionPolicy = v1alpha1.KeyspaceRetain })
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(Equal("patch blue-keyspace"), "the finalizer of the Secret")
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(Equal("patch blue"), "the finalizer")
	})

	It("is backed up before a cluster that is deleted along with it", func(ctx SpecContext) {
		f.edit(withVolumeDeletion)
		f.createKeyspace("along", withKeyspaceFinalBackup)
		f.awaitKeyspace("along")
		pvc := f.pvcs()["data-x-0"]
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		f.awaitReason("AwaitingKeyspaceBackups")
		Expect(kube.DeleteAllOf(ctx, &v1alpha1.MetaStoreKeyspace{}, client.InNamespace(f.namespace))).To(Succeed())
		awaitDeleted(ctx, &pvc)
		Expect(b.store.recordedCalls()).To(ContainElement(HavePrefix("take " + resources.KeyspaceName(f.namespace, "along") + "-final-")))
	})
})

var _ = Describe("A keyspace with BackupThenDelete in the namespace of its cluster", func() {
	It("keeps the PVCs when the namespace is deleted, until the user follows the advice", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx)
		f.createKeyspace("blue", withKeyspaceFinalBackup)
		f.awaitKeyspace("blue")
		Eventually(func() []string {
			return f.cluster().Finalizers
		}).WithTimeout(waitTimeout).Should(ContainElement(v1alpha1.FinalizerBackup))
		k, pvc := f.keyspace("blue"), f.pvcs()["data-x-0"]
		Expect(kube.Delete(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.namespace}})).To(Succeed())
		f.awaitReason("NamespaceDeleted")
		Eventually(f.keyspaceCondition("blue", v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
			Should(ContainSubstring("the cluster is being deleted too"))
		Expect(f.pvcs()["data-x-0"].Finalizers).To(ContainElement(v1alpha1.FinalizerBackup))

		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces, c.Spec.DeletionPolicy = nil, v1alpha1.DeletionDelete
		})
		awaitDeleted(ctx, &pvc)
		Eventually(f.keyspaceCondition("blue", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).
			Should(HavePrefix("True ClusterMissing"))
		patchObject(ctx, k, func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.DeletionPolicy = v1alpha1.KeyspaceRetain })
		awaitDeleted(ctx, k)
	})
})
