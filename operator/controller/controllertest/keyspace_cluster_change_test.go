package controllertest

import (
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/operator/controller"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/resources"
)

var _ = Describe("A keyspace whose cluster changes", func() {
	It("is updated immediately", func(ctx SpecContext) {
		f := &keyspaceFixture{fixture: newFixture(ctx), address: freeport.On("127.0.0.1")}
		f.writeTLSSecret("mine", newUserCA(), append(f.memberDNSNames(), "localhost", "*."+f.domain())...)
		f.startCluster(withTLS(v1alpha1.TLSPermissive, v1alpha1.TLSRequired, userSecretSource), func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.TLS.Client.ClientCertificates, c.Spec.TLS.Client.OperatorSecretRef =
				v1alpha1.ClientCertificatesRequired, userSecretSource.SecretRef
		})
		f.startKeyspaceController(func(r *controller.KeyspaceReconciler) {
			r.RequeueIntervals.WaitingPollInterval, r.RequeueIntervals.IdlePollInterval = time.Hour, time.Hour
		})
		f.createKeyspace("blue")
		f.awaitKeyspace("blue")

		By("trusting a new CA before members present its certificates")
		next := newUserCA()
		patchObject(ctx, f.secret("mine"), func(s *corev1.Secret) { s.Data["ca.crt"] = append(s.Data["ca.crt"], next.Cert...) })
		Eventually(func() string {
			return string(f.secret("blue-keyspace").Data["ca.crt"])
		}).WithTimeout(waitTimeout).Should(ContainSubstring(string(next.Cert)))

		By("requiring client certificates once the members require TLS")
		members, endpoints := f.operatorClient()
		name := resources.KeyspaceName(f.namespace, "blue")
		closed, err := members.GetKeyspace(ctx, endpoints, name)
		Expect(err).NotTo(HaveOccurred())
		open := closed.Settings
		open.ClientCA = nil
		Expect(members.UpdateKeyspaceSettings(ctx, endpoints, name, closed.Settings, open)).To(Succeed())
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS.Client.Mode = v1alpha1.TLSRequired })
		Eventually(func() []byte {
			k, err := members.GetKeyspace(ctx, endpoints, name)
			Expect(err).NotTo(HaveOccurred())
			return k.Settings.ClientCA
		}).WithTimeout(waitTimeout).ShouldNot(BeEmpty())
	})
})

var _ = Describe("A MetaStoreKeyspace that its cluster never served", func() {
	It("deletes no data, and learns nothing about the cluster", func(ctx SpecContext) {
		f := &keyspaceFixture{fixture: newFixture(ctx), address: freeport.On("127.0.0.1")}
		f.startCluster(withMutualTLS)
		n := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "t-"}}
		Expect(kube.Create(ctx, n)).To(Succeed())
		members, endpoints := f.operatorClient()
		name := resources.KeyspaceName(n.Name, "blue")
		Expect(members.CreateKeyspace(ctx, endpoints, name, member.KeyspaceSettings{})).To(Succeed())

		k := &v1alpha1.MetaStoreKeyspace{
			ObjectMeta: metav1.ObjectMeta{Namespace: n.Name, Name: "blue"},
			Spec:       v1alpha1.MetaStoreKeyspaceSpec{ClusterRef: v1alpha1.KeyspaceClusterRef{Namespace: f.namespace, Name: f.name}},
		}
		withDataDeletion(k)
		Expect(kube.Create(ctx, k)).To(Succeed())
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(Equal("status blue"))
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(BeEmpty())
		Expect(kube.Get(ctx, client.ObjectKeyFromObject(k), k)).To(Succeed())
		Expect(k.Finalizers).To(BeEmpty())

		By("keeping the data even if the object has the finalizer")
		patchObject(ctx, k, func(k *v1alpha1.MetaStoreKeyspace) { k.Finalizers = []string{v1alpha1.FinalizerKeyspace} })
		Expect(kube.Delete(ctx, k)).To(Succeed())
		Expect(f.reconcileKeyspaceAndCrash(ctx, k)).To(Equal("patch blue"))
		Expect(apierrors.IsNotFound(kube.Get(ctx, client.ObjectKeyFromObject(k), k))).To(BeTrue())
		_, err := members.GetKeyspace(ctx, endpoints, name)
		Expect(err).NotTo(HaveOccurred())
	})
})
