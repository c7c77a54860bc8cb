package controllertest

import (
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
)

var _ = Describe("Access from outside", func() {
	var f *fixture
	service := func() *corev1.Service { return f.fetch(f.name, &corev1.Service{}).(*corev1.Service) }
	secured := func() string { return f.condition(v1alpha1.ConditionExternalAccessSecured) }
	expose := func(c *v1alpha1.MetaStoreCluster) {
		c.Spec.Service = &v1alpha1.ServiceSpec{
			Type:                     corev1.ServiceTypeLoadBalancer,
			Annotations:              map[string]v1alpha1.AnnotationValue{"example.org/internal": "true"},
			LoadBalancerSourceRanges: []string{"10.0.0.0/8"},
		}
	}

	It("is reported without authentication, and waits for the authentication that the spec asks for", func(ctx SpecContext) {
		f = newFixture(ctx)
		f.startOperator()
		f.create(1, expose)
		f.awaitReady()
		Expect(service()).To(And(
			HaveField("Spec.Type", corev1.ServiceTypeLoadBalancer),
			HaveField("Spec.LoadBalancerSourceRanges", ConsistOf("10.0.0.0/8")),
			HaveField("Annotations", HaveKey("example.org/internal"))))
		Expect(secured()).To(HavePrefix("False ClientsNotAuthenticated"))
		Expect(f.events.all()).To(ContainElement(HavePrefix("Warning Expose ClientsNotAuthenticated: anyone who reaches")))

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Service = nil })
		f.awaitReady()
		Expect(service()).To(And(
			HaveField("Spec.Type", corev1.ServiceTypeClusterIP), HaveField("Annotations", Not(HaveKey("example.org/internal")))))
		Expect(secured()).NotTo(HavePrefix("False"))

		By("exposing it together with TLS and a password that does not exist yet")
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			withTLS(v1alpha1.TLSRequired, v1alpha1.TLSDisabled, v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}})(c)
			withAuth(c)
			expose(c)
		})
		Eventually(f.condition).WithArguments(v1alpha1.ConditionTLSReady).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		Expect(secured()).To(HavePrefix("True ExposureDeferred"))
		Expect(service().Spec.Type).To(Equal(corev1.ServiceTypeClusterIP))
		f.writePassword("secret")
		f.awaitAuth("secret")
		Expect(service().Spec.Type).To(Equal(corev1.ServiceTypeLoadBalancer))
		Expect(secured()).To(HavePrefix("True ClientsAuthenticated"))

		By("adding names to the certificate")
		pods := f.podIDs()
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.TLS.Client.ExtraDNSNames = []string{"store.example.org"}
			c.Spec.TLS.Client.ExtraIPAddresses = []string{"192.0.2.1", "2001:DB8:0::1"}
		})
		f.awaitReady()
		certificate := f.secret("x-tls").Data["client.crt"]
		Expect(pki.MissingSubjectAltNames(certificate, "store.example.org", "192.0.2.1", "2001:db8::1")).To(BeEmpty())
		Expect(f.podIDs()).To(ConsistOf(pods))

		By("replacing the password with client certificates")
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Auth = nil
			c.Spec.TLS.Client.ClientCertificates = v1alpha1.ClientCertificatesRequired
		})
		Eventually(secured).WithTimeout(waitTimeout).Should(HavePrefix("True ClientCertificatesRequired"))
		f.awaitReady()
		Expect(f.podIDs()).NotTo(ContainElement(BeElementOf(pods)))
		events := strings.Join(f.events.all(), "\n")
		Expect(events).To(MatchRegexp(`(?s)restarting pod 0.*disabling authentication`))
		Expect(events).NotTo(MatchRegexp(`(?s)disabling authentication.*restarting pod 0`))
	})
})
