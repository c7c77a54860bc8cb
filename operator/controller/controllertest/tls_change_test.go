package controllertest

import (
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
)

var _ = Describe("A cluster with TLS", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) { f = newFixture(ctx) })
	tlsReady := func() string { return f.condition(v1alpha1.ConditionTLSReady) }

	It("can be recreated from its volumes only with peer TLS", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned))
		f.awaitReady()
		id := f.cluster().Status.ClusterID
		for _, pvc := range f.pvcs() {
			Expect(pvc.Annotations).To(HaveKeyWithValue(annotationPeerTLS, "true"))
		}
		f.removeCluster()
		f.create(1)
		Eventually(func() string { return f.condition(v1alpha1.ConditionStalled) }).WithTimeout(waitTimeout).Should(
			And(HavePrefix("True PeerTLSNeeded"), ContainSubstring("set spec.tls.peer to mode Permissive with a source")))
		Expect(f.pods()).To(BeEmpty())
		f.edit(withTLS(v1alpha1.TLSDisabled, v1alpha1.TLSPermissive, selfSigned))
		f.awaitReady()
		Expect(f.cluster().Status.ClusterID).To(Equal(id))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS = nil })
		f.expectModes(v1alpha1.TLSDisabled, v1alpha1.TLSDisabled)
		for _, pvc := range f.pvcs() {
			Expect(pvc.Annotations).NotTo(HaveKey(annotationPeerTLS))
		}
	})

	It("keeps the operator's certificate until its last member runs without TLS", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.writeTLSSecret("mine", newUserCA(), f.memberDNSNames()...)
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSDisabled, userSecretSource), func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.TLS.Client.ClientCertificates, c.Spec.TLS.Client.OperatorSecretRef =
				v1alpha1.ClientCertificatesRequired, userSecretSource.SecretRef
		})
		f.awaitReady()
		Expect(f.secret("x-client-tls").Data["tls.key"]).To(Equal(f.secret("mine").Data["tls.key"]))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS = nil })
		f.expectModes(v1alpha1.TLSDisabled, v1alpha1.TLSDisabled)
		Eventually(func() map[string][]byte {
			return f.secret("x-tls").Data
		}).WithTimeout(waitTimeout).Should(BeEmpty(), "unused keys must be removed")
	})

	It("drops the client certificates when client TLS is disabled", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned))
		f.awaitReady()
		f.edit(withTLS(v1alpha1.TLSDisabled, v1alpha1.TLSRequired, selfSigned))
		f.expectModes(v1alpha1.TLSDisabled, v1alpha1.TLSRequired)
		Eventually(func() []string {
			var names []string
			for _, c := range f.cluster().Status.TLS.Certificates {
				names = append(names, c.Name)
			}
			return names
		}).WithTimeout(waitTimeout).ShouldNot(Or(ContainElement("client"), ContainElement("operator")))
	})

	It("warns of a certificate that is not renewed in time", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		ca := newUserCA()
		f.writeTLSSecretWithValidity("mine", ca, time.Hour, time.Now(), f.memberDNSNames()...)
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, userSecretSource))
		f.awaitReady()
		Eventually(tlsReady).WithTimeout(waitTimeout).Should(HavePrefix("True CertificatesHold"))
		f.writeTLSSecretWithValidity("mine", ca, time.Hour, time.Now().Add(-50*time.Minute), f.memberDNSNames()...)
		Eventually(tlsReady).WithTimeout(waitTimeout).Should(HavePrefix("True CertificateExpiring"))
		Eventually(f.events.all).WithTimeout(waitTimeout).
			Should(ContainElement(HavePrefix("Warning Certificates CertificateExpiring: the certificate \"client\" expires at")))
		end := pki.NotAfter(f.secret("mine").Data["tls.crt"])
		Eventually(f.certificateExpiries).WithTimeout(waitTimeout).
			Should(Equal(map[string]float64{"client": float64(end.Unix()), "peer": float64(end.Unix())}))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS = nil })
		f.expectModes(v1alpha1.TLSDisabled, v1alpha1.TLSDisabled)
		Eventually(f.certificateExpiries).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	It("also warns of a second certificate that expires sooner", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		ca := newUserCA()
		f.writeTLSSecretWithValidity("mine", ca, time.Hour, time.Now(), f.memberDNSNames()...)
		f.writeTLSSecretWithValidity("peers", ca, 10*time.Hour, time.Now().Add(-9*time.Hour), f.memberDNSNames()...)
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, userSecretSource), func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.TLS.Peer.Source = &v1alpha1.TLSSource{SecretRef: &v1alpha1.SecretRef{Name: "peers"}}
		})
		Eventually(tlsReady).WithTimeout(waitTimeout).Should(HavePrefix(`True CertificateExpiring: the certificate "peer"`))
		f.writeTLSSecretWithValidity("mine", ca, time.Hour, time.Now().Add(-50*time.Minute), f.memberDNSNames()...)
		Eventually(f.events.all).WithTimeout(waitTimeout).Should(ContainElements(
			HavePrefix(`Warning Certificates CertificateExpiring: the certificate "peer"`),
			HavePrefix(`Warning Certificates CertificateExpiring: the certificate "client"`)))
	})
})

// certificateExpiries returns the cluster's expiry metric by certificate.
func (f *fixture) certificateExpiries() map[string]float64 {
	GinkgoHelper()
	return f.metric("metastore_operator_certificate_not_after_timestamp_seconds", "certificate")
}

// removeCluster deletes the cluster and its dependents in the foreground, and leaves the volumes.
func (f *fixture) removeCluster() {
	GinkgoHelper()
	Expect(kube.Delete(f.ctx, f.cluster(), client.PropagationPolicy(metav1.DeletePropagationForeground))).To(Succeed())
	Eventually(func() error {
		return kube.Get(f.ctx, f.key(), &v1alpha1.MetaStoreCluster{})
	}).WithTimeout(waitTimeout).Should(Satisfy(apierrors.IsNotFound))
	Eventually(f.pods).WithTimeout(waitTimeout).Should(BeEmpty())
}
