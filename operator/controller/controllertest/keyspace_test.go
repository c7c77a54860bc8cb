package controllertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/member/membertest"
	"metastore.io/metastore/operator/resources"
)

// withMutualTLS requires client certificates, and TLS on the peer port.
func withMutualTLS(c *v1alpha1.MetaStoreCluster) {
	withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned)(c)
	c.Spec.TLS.Client.ClientCertificates = v1alpha1.ClientCertificatesRequired
}

func withDataDeletion(k *v1alpha1.MetaStoreKeyspace) { k.Spec.DeletionPolicy = v1alpha1.KeyspaceDelete }

// These specs share one cluster, because most of them only need their own keyspace.
var _ = Describe("A keyspace", happyPath, Ordered, func() {
	var f *keyspaceFixture
	BeforeAll(func(ctx SpecContext) { f = newKeyspaceFixture(context.WithoutCancel(ctx), withMutualTLS) })

	It("is accessible only with its own Secret", func(ctx SpecContext) {
		f.createKeyspace("blue")
		f.createKeyspace("red", func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.SecretName = "etcd-of-red" })
		f.awaitKeyspace("blue")
		f.awaitKeyspace("red")
		blue, red := f.secret("blue-keyspace"), f.secret("etcd-of-red")
		name := resources.KeyspaceName(f.namespace, "blue")
		Expect(string(blue.Data["endpoint"])).To(Equal("https://" + name + "." + f.domain() + ":2379"))
		Expect(blue.Data).To(HaveKey("ca.key"))
		Expect(blue.Data).To(HaveKeyWithValue("etcd-client.crt", blue.Data["tls.crt"]))

		_, err := f.connectTo(blue, blue).Put(ctx, "greeting", "hello")
		Expect(err).NotTo(HaveOccurred())
		Expect(f.tryAccess(red, red)()).To(Succeed())
		Expect(f.tryAccess(blue, red)()).NotTo(Succeed())
		Expect(f.tryAccess(red, blue)()).NotTo(Succeed())
		others, err := f.connectTo(red, red).Get(ctx, "greeting")
		Expect(err).NotTo(HaveOccurred())
		Expect(others.Count).To(BeZero())
		defaultSecret := red.DeepCopy()
		defaultSecret.Data["endpoint"] = []byte("https://localhost:2379")
		Expect(f.tryAccess(defaultSecret, red)()).NotTo(Succeed(), "a tenant can access the default keyspace")

		status := f.keyspace("blue").Status
		Expect(status.Keyspace).To(Equal(name))
		Expect(status.Endpoints).To(Equal([]string{string(blue.Data["endpoint"])}))
		Expect(status.SecretName).To(Equal("blue-keyspace"))
		Expect(status.QuotaBytes).To(BeNumerically(">", 0))
		Expect(f.keyspaceCondition("blue", v1alpha1.ConditionIsolated)()).To(HavePrefix("True"))
	})

	It("cannot be managed with the cluster's client certificate for the default keyspace", func(ctx SpecContext) {
		f.createKeyspace("guarded")
		f.awaitKeyspace("guarded")
		Expect(f.cluster().Status.TLS.Administrators).To(BeTrue())
		_, endpoints := f.operatorClient()

		reported := f.secret(resources.ClientSecretName(f.name)).Data
		pair, err := tls.X509KeyPair(reported["tls.crt"], reported["tls.key"])
		Expect(err).NotTo(HaveOccurred())
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
		Expect(config.RootCAs.AppendCertsFromPEM(reported["ca.crt"])).To(BeTrue())
		asClient := member.NewEtcdClient(member.Options{}).WithCredentials(member.Credentials{TLS: config, TokenCacheKey: "as a client"})

		Expect(asClient.Observe(ctx, endpoints).MemberListErr).NotTo(HaveOccurred())
		name := resources.KeyspaceName(f.namespace, "guarded")
		for _, err := range []error{
			asClient.DeleteKeyspace(ctx, endpoints, name),
			asClient.CreateKeyspace(ctx, endpoints, "mine", member.KeyspaceSettings{}),
		} {
			Expect(grpcstatus.Code(err)).To(Equal(codes.PermissionDenied), "%v", err)
		}
		Expect(f.keyspaceCondition("guarded", v1alpha1.ConditionIsolated)()).To(HavePrefix("True"))
	})

	It("applies the limits in its spec, and reverts to the defaults", func(ctx SpecContext) {
		f.createKeyspace("limited", func(k *v1alpha1.MetaStoreKeyspace) {
			k.Spec.Quota, k.Spec.Watchers, k.Spec.History = ptr.To(resource.MustParse("8Mi")), ptr.To(int64(7)), "1h30m"
		})
		f.awaitKeyspace("limited")
		limits := func() member.KeyspaceSettings {
			k, err := f.serverKeyspace("limited")
			Expect(err).NotTo(HaveOccurred())
			k.Settings.ClientCA = nil
			return k.Settings
		}
		Expect(limits()).To(Equal(member.KeyspaceSettings{QuotaBytes: 8 << 20, MaxWatchers: 7, HistoryRetentionSeconds: 5400}))
		patchObject(ctx, f.keyspace("limited"), func(k *v1alpha1.MetaStoreKeyspace) {
			k.Spec.Quota, k.Spec.Watchers, k.Spec.History, k.Spec.RequestsPerSecond = nil, nil, "", ptr.To(int64(50))
		})
		Eventually(limits).WithTimeout(waitTimeout).Should(Equal(member.KeyspaceSettings{RequestsPerSecond: 50}))
	})

	It("reports an exceeded quota, and recovers when the quota is raised", func(ctx SpecContext) {
		f.createKeyspace("full", func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.Quota = ptr.To(resource.MustParse("1Mi")) })
		f.awaitKeyspace("full")
		s := f.secret("full-keyspace")
		c := f.connectTo(s, s)
		var err error
		for i := 0; i < 100 && err == nil; i++ {
			_, err = c.Put(ctx, strings.Repeat("x", i+1), strings.Repeat("x", 100_000))
		}
		Expect(err).To(MatchError(ContainSubstring("database space exceeded")))
		Eventually(f.keyspaceCondition("full", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).
			Should(HavePrefix("True Full: The keyspace has reached its quota of 1048576 bytes"))
		Expect(f.metric("metastore_operator_keyspace_not_ready_since_timestamp_seconds", "keyspace")).To(HaveKey("full"))
		patchObject(ctx, f.keyspace("full"), func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.Quota = ptr.To(resource.MustParse("50Mi")) })
		f.awaitKeyspace("full")
		Expect(f.metric("metastore_operator_keyspace_not_ready_since_timestamp_seconds", "keyspace")).NotTo(HaveKey("full"))
		_, err = c.Put(ctx, "y", "y")
		Expect(err).NotTo(HaveOccurred())
	})

	It("accepts writes again after data is deleted", func(ctx SpecContext) {
		f.createKeyspace("cleaned", func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.Quota = ptr.To(resource.MustParse("1Mi")) })
		f.awaitKeyspace("cleaned")
		s := f.secret("cleaned-keyspace")
		c := f.connectTo(s, s)
		var err error
		for i := 0; i < 100 && err == nil; i++ {
			_, err = c.Put(ctx, strings.Repeat("x", i+1), strings.Repeat("x", 100_000))
		}
		Eventually(f.keyspaceCondition("cleaned", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).Should(HavePrefix("True Full: "))
		gone, err := c.Delete(ctx, "x", clientv3.WithPrefix())
		Expect(err).NotTo(HaveOccurred())
		_, err = c.Compact(ctx, gone.Header.Revision, clientv3.WithCompactPhysical())
		Expect(err).NotTo(HaveOccurred())
		f.awaitKeyspace("cleaned")
		_, err = c.Put(ctx, "y", "y")
		Expect(err).NotTo(HaveOccurred())
	})

	It("gets a new CA when its Secret is deleted", func(ctx SpecContext) {
		f.createKeyspace("leaked")
		f.awaitKeyspace("leaked")
		old := f.secret("leaked-keyspace")
		Expect(kube.Delete(ctx, old)).To(Succeed())
		Eventually(func(g Gomega) {
			s := &corev1.Secret{}
			g.Expect(kube.Get(ctx, client.ObjectKeyFromObject(old), s)).To(Succeed())
			g.Expect(f.tryAccess(s, s)()).To(Succeed())
			g.Expect(f.tryAccess(old, old)()).NotTo(Succeed())
		}).WithTimeout(waitTimeout).Should(Succeed())
	})

	It("backs off if another client keeps changing its Secret", func(ctx SpecContext) {
		f.createKeyspace("contested")
		f.awaitKeyspace("contested")
		stalled := f.keyspaceCondition("contested", v1alpha1.ConditionStalled)
		Eventually(func() string {
			patchObject(ctx, f.secret("contested-keyspace"), func(s *corev1.Secret) { s.Data["endpoint"] = []byte("mine") })
			return stalled()
		}).WithTimeout(waitTimeout).
			Should(HavePrefix("True SecretContested: Another client keeps reverting the operator's changes to Secret contested-keyspace"))
		written := slices.DeleteFunc(f.events.all(), func(e string) bool {
			return !strings.HasPrefix(e,
				"Normal WriteSecret SecretDiffers: Writing the keyspace's endpoint and credentials to Secret contested-keyspace")
		})
		Expect(written).To(HaveLen(5))
	})

	It("leaves an unmanaged Secret unchanged", func(ctx SpecContext) {
		foreign := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "taken-keyspace"},
			StringData: map[string]string{"endpoint": "mine"},
		}
		Expect(kube.Create(ctx, foreign)).To(Succeed())
		f.createKeyspace("taken")
		Eventually(f.keyspaceCondition("taken", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).
			Should(HavePrefix("True SecretTaken: Secret taken-keyspace already exists and does not belong to this object"))
		Expect(f.secret("taken-keyspace").Data).To(Equal(map[string][]byte{"endpoint": []byte("mine")}))
		_, err := f.serverKeyspace("taken")
		Expect(err).To(MatchError(member.ErrKeyspaceNotFound))
		Expect(kube.Delete(ctx, foreign)).To(Succeed())
		f.awaitKeyspace("taken")
	})

	It("retains its data for a recreated object, or deletes it, according to the policy", func(ctx SpecContext) {
		f.createKeyspace("again")
		f.awaitKeyspace("again")
		first := f.secret("again-keyspace")
		_, err := f.connectTo(first, first).Put(ctx, "greeting", "hello")
		Expect(err).NotTo(HaveOccurred())
		found := ContainElement(HavePrefix("Warning Continue DataFound: Adopted the existing keyspace " +
			resources.KeyspaceName(f.namespace, "again") + " and its data"))
		Expect(f.events.all()).NotTo(found)
		f.deleteKeyspace(ctx, "again")
		Eventually(func() bool {
			return apierrors.IsNotFound(kube.Get(ctx, client.ObjectKeyFromObject(first), &corev1.Secret{}))
		}).WithTimeout(waitTimeout).Should(BeTrue(), "the Secret was not deleted")

		f.createKeyspace("again", withDataDeletion)
		f.awaitKeyspace("again")
		Expect(f.events.all()).To(found)
		second := f.secret("again-keyspace")
		kept, err := f.connectTo(second, second).Get(ctx, "greeting")
		Expect(err).NotTo(HaveOccurred())
		Expect(kept.Count).To(BeEquivalentTo(1))
		Expect(f.tryAccess(first, first)()).NotTo(Succeed(), "the deleted object's Secret still grants access")
		f.deleteKeyspace(ctx, "again")
		_, err = f.serverKeyspace("again")
		Expect(err).To(MatchError(member.ErrKeyspaceNotFound))
	})

	It("is recreated with a warning if the cluster has lost it", func(ctx SpecContext) {
		f.createKeyspace("lost")
		f.awaitKeyspace("lost")
		r := f.keyspaceReconciler(kube, kube)
		found, err := r.ResolveMemberConnection(ctx, f.cluster())
		Expect(err).NotTo(HaveOccurred())
		name := resources.KeyspaceName(f.namespace, "lost")
		Expect(r.NewKeyspaceClient(found.Credentials).DeleteKeyspace(ctx, found.Endpoints, name)).To(Succeed())

		By("not reusing the name while the keyspace is soft-deleted")
		Eventually(f.keyspaceCondition("lost", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).
			Should(HavePrefix("True KeyspaceDeleted: "))
		Expect(membertest.PurgeDeletedKeyspaces(ctx, found.Endpoints, found.Credentials.TLS)).To(Succeed())
		Eventually(f.events.all).WithTimeout(waitTimeout).Should(ContainElement(
			"Warning CreateKeyspace KeyspaceMissing: Keyspace " + name + " has disappeared from the cluster; recreating it empty"))
		s := f.secret("lost-keyspace")
		Eventually(f.tryAccess(s, s)).WithTimeout(waitTimeout).Should(Succeed())
	})

	It("waits for its cluster, and reports why", func(ctx SpecContext) {
		f.createKeyspace("early", func(k *v1alpha1.MetaStoreKeyspace) { k.Spec.ClusterRef.Name = "later" })
		stalled := f.keyspaceCondition("early", v1alpha1.ConditionStalled)
		Eventually(stalled).WithTimeout(waitTimeout).
			Should(HavePrefix("True ClusterMissing: MetaStoreCluster " + f.namespace + "/later does not exist"))
		later := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "later"}}
		later.Spec = v1alpha1.MetaStoreClusterSpec{Replicas: 1, Hibernated: true, Storage: f.cluster().Spec.Storage}
		Expect(kube.Create(ctx, later)).To(Succeed())
		Eventually(stalled).WithTimeout(waitTimeout).Should(HavePrefix("True KeyspacesDisabled: "))
		patchObject(ctx, later, withKeyspaces)
		Eventually(f.keyspaceCondition("early", v1alpha1.ConditionReconciling)).WithTimeout(waitTimeout).
			Should(HavePrefix("True ClusterUnavailable: "))

		By("removing the finalizer once the cluster is gone")
		patchObject(ctx, f.keyspace("early"), withDataDeletion)
		Eventually(func() []string {
			return f.keyspace("early").Finalizers
		}).WithTimeout(waitTimeout).Should(ContainElement(v1alpha1.FinalizerKeyspace))
		Expect(kube.Delete(ctx, f.keyspace("early"))).To(Succeed())
		Eventually(f.keyspaceCondition("early", v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
			Should(HaveSuffix("to delete this object and keep the data, set spec.deletionPolicy to Retain"))
		Expect(kube.Delete(ctx, later)).To(Succeed())
		f.awaitGone(ctx, "early")
	})

	It("in another namespace must be allowed by the cluster", func(ctx SpecContext) {
		n := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "t-"}}
		Expect(kube.Create(ctx, n)).To(Succeed())
		k := &v1alpha1.MetaStoreKeyspace{
			ObjectMeta: metav1.ObjectMeta{Namespace: n.Name, Name: "blue"},
			Spec:       v1alpha1.MetaStoreKeyspaceSpec{ClusterRef: v1alpha1.KeyspaceClusterRef{Namespace: f.namespace, Name: f.name}},
		}
		Expect(kube.Create(ctx, k)).To(Succeed())
		var calls []string
		ready := func() string {
			if call := f.reconcileKeyspaceAndCrash(ctx, k); call != "" && call != "status blue" {
				calls = append(calls, call)
			}
			Expect(kube.Get(ctx, client.ObjectKeyFromObject(k), k)).To(Succeed())
			return conditionOf(k.Status.Conditions, v1alpha1.ConditionReady)
		}
		Expect(ready()).
			To(HavePrefix("False NamespaceNotAllowed: MetaStoreCluster " + f.namespace + "/x does not allow namespace " + n.Name))
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.AllowedNamespaces = &v1alpha1.AllowedNamespaces{
				From: v1alpha1.NamespacesSelector, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"tenant": "yes"}},
			}
		})
		Expect(ready()).To(HavePrefix("False NamespaceNotAllowed: "))
		patchObject(ctx, n, func(n *corev1.Namespace) { n.Labels["tenant"] = "yes" })
		Eventually(ready).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		s := &corev1.Secret{}
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: n.Name, Name: "blue-keyspace"}, s)).To(Succeed())
		Expect(f.tryAccess(s, s)()).To(Succeed())

		Expect(calls).To(Equal([]string{"create blue-keyspace", "make keyspace"}))
		By("writing nothing when nothing changes")
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(BeEmpty())
		By("deleting it with its data")
		patchObject(ctx, k, withDataDeletion)
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(Equal("patch blue"), "the finalizer")
		Expect(kube.Delete(ctx, k)).To(Succeed())
		calls = nil
		Eventually(func() bool {
			calls = append(calls, f.reconcileKeyspaceAndCrash(ctx, k))
			return apierrors.IsNotFound(kube.Get(ctx, client.ObjectKeyFromObject(k), k))
		}).WithTimeout(waitTimeout).Should(BeTrue())
		Expect(calls).To(Equal([]string{"delete keyspace", "patch blue"}))
	})
})

var _ = Describe("A keyspace that is written to", func() {
	It("reports its revision periodically", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx, withMutualTLS)
		f.createKeyspace("busy")
		f.awaitKeyspace("busy")
		k, s := f.keyspace("busy"), f.secret("busy-keyspace")
		put := func() {
			_, err := f.connectTo(s, s).Put(ctx, "greeting", "hello")
			Expect(err).NotTo(HaveOccurred())
		}
		// Stop the controller, because during a put a reconcile could see the new size with the old revision.
		f.stopKeyspaceController()
		r := f.keyspaceReconciler(kube, kube)
		reconcileOnce := func() int64 {
			_, err := r.Reconcile(ctx, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(k)})
			Expect(err).NotTo(HaveOccurred())
			return f.keyspace("busy").Status.Revision
		}
		put()
		Expect(reconcileOnce()).To(BeEquivalentTo(2), "with the first size")
		put()
		Expect(reconcileOnce()).To(BeEquivalentTo(2), "reported a moment ago")
		r.Now = func() time.Time { return time.Now().Add(5 * time.Minute) }
		Expect(reconcileOnce()).To(BeEquivalentTo(3))
	})
})

// deleteKeyspace deletes a MetaStoreKeyspace and waits until it is gone.
func (f *keyspaceFixture) deleteKeyspace(ctx context.Context, name string) {
	GinkgoHelper()
	Expect(kube.Delete(ctx, f.keyspace(name))).To(Succeed())
	f.awaitGone(ctx, name)
}

func (f *keyspaceFixture) awaitGone(ctx context.Context, name string) {
	GinkgoHelper()
	Eventually(func() bool {
		return apierrors.IsNotFound(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, &v1alpha1.MetaStoreKeyspace{}))
	}).WithTimeout(waitTimeout).Should(BeTrue())
}
