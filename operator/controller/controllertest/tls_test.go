package controllertest

import (
	"crypto/x509"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// withTLS sets the client and peer TLS modes, with one certificate source for both.
func withTLS(client, peer v1alpha1.TLSMode, source v1alpha1.TLSSource) func(*v1alpha1.MetaStoreCluster) {
	return func(c *v1alpha1.MetaStoreCluster) {
		c.Spec.TLS = &v1alpha1.TLSSpec{
			Client: &v1alpha1.ClientTLS{Mode: client, Source: &source},
			Peer:   &v1alpha1.PeerTLS{Mode: peer, Source: &source},
		}
	}
}

var (
	selfSigned       = v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}}
	userSecretSource = v1alpha1.TLSSource{SecretRef: &v1alpha1.SecretRef{Name: "mine"}}
)

func (f *fixture) secret(name string) *corev1.Secret {
	s := &corev1.Secret{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, s)).To(Succeed())
	return s
}

// newUserCA returns a CA that the operator does not know, for user-provided Secrets.
func newUserCA() pki.KeyPair {
	ca, err := pki.NewCA("test", 1000*time.Hour, time.Now())
	Expect(err).NotTo(HaveOccurred())
	return ca
}

// writeTLSSecret writes a user-provided Secret with a certificate that ca issues.
func (f *fixture) writeTLSSecret(name string, ca pki.KeyPair, names ...string) {
	f.writeTLSSecretWithValidity(name, ca, 90*time.Hour, time.Now(), names...)
}

// writeTLSSecretWithValidity is like writeTLSSecret, with an explicit validity period.
func (f *fixture) writeTLSSecretWithValidity(name string, ca pki.KeyPair, lifetime time.Duration, start time.Time, names ...string) {
	created, err := pki.IssueCertificate(ca, pki.CertRequest{
		SubjectAltNames: names, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, lifetime, start)
	Expect(err).NotTo(HaveOccurred())
	s := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name}, Type: corev1.SecretTypeTLS,
		Data: map[string][]byte{"ca.crt": created.CABundle, "tls.crt": created.Cert, "tls.key": created.Key},
	}
	if err := kube.Create(f.ctx, s); client.IgnoreAlreadyExists(err) != nil || err == nil {
		Expect(err).NotTo(HaveOccurred())
		return
	}
	Expect(kube.Update(f.ctx, s)).To(Succeed())
}

func (f *fixture) memberDNSNames() []string {
	return resources.ServerCertDNSNames(&v1alpha1.MetaStoreCluster{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.name},
	}, resources.RoleClient, "kube.test")
}

func (f *fixture) condition(t string) string {
	c := meta.FindStatusCondition(f.cluster().Status.Conditions, t)
	if c == nil {
		return ""
	}
	return string(c.Status) + " " + c.Reason + ": " + c.Message
}

// expectModes waits for the cluster to converge, and checks that pods and peer URLs use the given TLS modes
// and that no member was ever partitioned.
func (f *fixture) expectModes(client, peer v1alpha1.TLSMode) {
	GinkgoHelper()
	modes := v1alpha1.TLSModes{Client: client, Peer: peer}
	Eventually(func(g Gomega) {
		g.Expect(f.pollNotConvergedReason()).To(BeEmpty())
		for name, p := range f.pods() {
			g.Expect(resources.TLSModesFromAnnotations(p.Annotations)).To(Equal(modes), name)
		}
	}).WithTimeout(waitTimeout).Should(Succeed(), func() string {
		return f.condition("Ready") + "\n" + f.condition("TLSReady")
	})
	Expect(f.fake.ReachabilityFailures()).To(BeEmpty())
	for _, m := range f.fake.Observe(f.ctx, []string{resources.ClientURL(f.cluster(), 0, false)}).Members {
		Expect(m.PeerURLs[0]).To(HavePrefix(map[bool]string{true: "https:", false: "http:"}[peer == v1alpha1.TLSRequired]))
	}
}

var _ = Describe("TLS", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) { f = newFixture(ctx) })

	It("starts with the operator's own CA, then needs no writes, and can be disabled", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		stop := f.startOperator()
		f.create(3, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned))
		f.awaitReady()
		f.expectModes(v1alpha1.TLSRequired, v1alpha1.TLSRequired)
		status := f.cluster().Status
		Expect(f.condition(v1alpha1.ConditionTLSReady)).To(HavePrefix("True"))
		Expect(status.TLS.Modes).To(Equal(v1alpha1.TLSModes{Client: v1alpha1.TLSRequired, Peer: v1alpha1.TLSRequired}))
		var names []string
		for _, c := range status.TLS.Certificates {
			names = append(names, c.Name)
		}
		Expect(names).To(Equal([]string{"client", "client-ca", "operator", "peer", "peer-ca"}))
		forClients := f.secret("x-client-tls")
		Expect(pki.IsSignedBy(f.secret("x-tls").Data["client.crt"], forClients.Data["ca.crt"])).To(BeTrue())
		Expect(forClients.Data).NotTo(HaveKey("ca.key"))
		stop()
		f.expectNothingWritten()

		By("disabling TLS without partitioning a member")
		f.startOperator()
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.TLS = nil })
		f.expectModes(v1alpha1.TLSDisabled, v1alpha1.TLSDisabled)
		Eventually(func() *v1alpha1.TLSStatus { return f.cluster().Status.TLS }).WithTimeout(waitTimeout).Should(BeNil())
		settings := &corev1.ConfigMap{}
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "x-members"}, settings)).To(Succeed())
		Expect(settings.Data).To(HaveLen(3), "the config of other modes is removed once no pod needs it")
	})

	It("reports a missing or invalid Secret, and picks up the fix immediately", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, userSecretSource))
		stalled := func() string { return f.condition(v1alpha1.ConditionStalled) }
		Eventually(stalled).WithTimeout(waitTimeout).Should(
			Equal("True CertificatesMissing: spec.tls.client.source.secretRef references Secret mine, " +
				"which does not exist; create it, or reference another Secret"))
		ca := newUserCA()
		f.writeTLSSecret("mine", ca, "elsewhere")
		Eventually(stalled).WithTimeout(waitTimeout).Should(
			Equal("True CertificatesMissing: Secret mine of spec.tls.client.source.secretRef has a tls.crt that is not valid for " +
				"x-0.x-peers." + f.namespace + ".svc; reissue it with that DNS name"))
		Expect(f.pods()).To(BeEmpty(), "the cluster was bootstrapped without the requested TLS")
		f.writeTLSSecret("mine", ca, f.memberDNSNames()...)
		f.awaitReady()
		f.expectModes(v1alpha1.TLSRequired, v1alpha1.TLSRequired)

		By("deleting the Secret later, which does not affect the members")
		good := f.secret("x-tls").Data["client.crt"]
		Expect(kube.Delete(ctx, f.secret("mine"))).To(Succeed())
		Eventually(stalled).WithTimeout(waitTimeout).Should(ContainSubstring("does not exist"))
		Expect(f.condition(v1alpha1.ConditionTLSReady)).To(HavePrefix("False CertificatesMissing"))
		Expect(f.secret("x-tls").Data["client.crt"]).To(Equal(good))

		By("rotating to a new CA, which all members trust before any presents its certificate")
		uids := f.pods()
		other := newUserCA()
		f.writeTLSSecret("mine", other, f.memberDNSNames()...)
		Eventually(func() bool {
			s := f.secret("x-tls")
			return pki.IsSignedBy(s.Data["peer.crt"], other.Cert) && pki.IsSignedBy(s.Data["client.crt"], other.Cert) &&
				!pki.IsSignedBy(good, s.Data["client-ca.crt"])
		}).WithTimeout(waitTimeout).Should(BeTrue())
		f.awaitReady()
		Expect(f.pods()["x-0"].UID).To(Equal(uids["x-0"].UID), "new certificates restarted a member")
	})
})
