package controllertest

import (
	"crypto/x509"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// certificateCRD is a minimal CRD for cert-manager's Certificate.
const certificateCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: certificates.cert-manager.io}
spec:
  group: cert-manager.io
  scope: Namespaced
  names: {kind: Certificate, listKind: CertificateList, plural: certificates, singular: certificate}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// issue issues the Secret of a Certificate, as cert-manager would.
func (f *fixture) issue(name string, ca pki.KeyPair) {
	GinkgoHelper()
	c := &unstructured.Unstructured{}
	c.SetGroupVersionKind(resources.CertManagerCertificateGVK)
	Eventually(func() error {
		return kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, c)
	}).WithTimeout(waitTimeout).Should(Succeed())
	spec := c.Object["spec"].(map[string]any)
	names, _, _ := unstructured.NestedStringSlice(c.Object, "spec", "dnsNames")
	var usages []x509.ExtKeyUsage
	for _, usage := range spec["usages"].([]any) {
		switch usage {
		case "server auth":
			usages = append(usages, x509.ExtKeyUsageServerAuth)
		case "client auth":
			usages = append(usages, x509.ExtKeyUsageClientAuth)
		}
	}
	Expect(spec["issuerRef"]).To(Equal(map[string]any{"name": "ours", "kind": "ClusterIssuer"}))
	created, err := pki.IssueCertificate(ca,
		pki.CertRequest{CommonName: spec["commonName"].(string), SubjectAltNames: names, Usages: usages}, 90*time.Hour, time.Now())
	Expect(err).NotTo(HaveOccurred())
	Expect(kube.Create(f.ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: spec["secretName"].(string)}, Type: corev1.SecretTypeTLS,
		Data: map[string][]byte{"ca.crt": created.CABundle, "tls.crt": created.Cert, "tls.key": created.Key},
	})).To(Succeed())
}

var _ = Describe("cert-manager", func() {
	It("is reported as missing, and issues all certificates of a TLS cluster once installed", func(ctx SpecContext) {
		f := newFixture(ctx)
		stop := f.startOperator()
		source := v1alpha1.TLSSource{
			CertManager: &v1alpha1.CertManagerSource{IssuerRef: v1alpha1.CertManagerIssuer{Name: "ours", Kind: "ClusterIssuer"}},
		}
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, source), func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.TLS.Client.ClientCertificates = v1alpha1.ClientCertificatesRequired
		})
		stalled := func() string { return f.condition(v1alpha1.ConditionStalled) }
		Eventually(stalled).WithTimeout(waitTimeout).
			Should(
				ContainSubstring("the kind Certificate.cert-manager.io is not installed; install cert-manager, or choose another source"))

		crd := &unstructured.Unstructured{}
		Expect(yaml.Unmarshal([]byte(certificateCRD), &crd.Object)).To(Succeed())
		Expect(kube.Create(ctx, crd)).To(Succeed())
		DeferCleanup(func(ctx SpecContext) { Expect(kube.Delete(ctx, crd)).To(Succeed()) })
		const notIssued = "True CertificatesMissing: cert-manager has not issued Secret x-client-cert yet"
		Eventually(f.condition).WithArguments(v1alpha1.ConditionReconciling).WithTimeout(waitTimeout).Should(HavePrefix(notIssued))
		Expect(f.events.all()).NotTo(ContainElement(ContainSubstring("has not issued")))

		By("failing to issue a certificate")
		certificate := &unstructured.Unstructured{}
		certificate.SetGroupVersionKind(resources.CertManagerCertificateGVK)
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "x-client-cert"}, certificate)).To(Succeed())
		certificate.Object["status"] = map[string]any{
			"conditions": []any{map[string]any{"type": "Issuing", "status": "False", "message": "denied"}},
		}
		Expect(kube.Status().Update(ctx, certificate)).To(Succeed())
		Eventually(stalled).WithTimeout(waitTimeout).Should(And(HavePrefix(notIssued), HaveSuffix("reports: denied")))
		Expect(f.pods()).To(BeEmpty())
		ca := newUserCA()
		for _, name := range []string{"x-client-cert", "x-peer-cert", "x-operator-cert"} {
			f.issue(name, ca)
		}
		f.awaitReady()
		f.expectModes(v1alpha1.TLSRequired, v1alpha1.TLSRequired)
		Expect(f.secret("x-client-tls").Data["tls.crt"]).To(Equal(f.secret("x-operator-cert").Data["tls.crt"]))
		Expect(f.secret("x-tls").Data["peer.crt"]).To(Equal(f.secret("x-peer-cert").Data["tls.crt"]))

		By("rejecting the DNS names of keyspaces")
		names := func() []string {
			Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "x-client-cert"}, certificate)).To(Succeed())
			list, _, err := unstructured.NestedStringSlice(certificate.Object, "spec", "dnsNames")
			Expect(err).NotTo(HaveOccurred())
			return list
		}
		f.edit(withKeyspaces)
		hasKeyspaceWildcard := ContainElement("*.x-keyspaces." + f.namespace + ".svc")
		Eventually(names).WithTimeout(waitTimeout).Should(hasKeyspaceWildcard)
		certificate.Object["status"] = map[string]any{"conditions": []any{
			map[string]any{"type": "Ready", "status": "False", "message": "the names differ"},
			map[string]any{"type": "Issuing", "status": "False", "message": "the issuer allows no such name"},
		}}
		Expect(kube.Status().Update(ctx, certificate)).To(Succeed())
		Eventually(f.keyspacesReady).WithTimeout(waitTimeout).Should(And(HavePrefix("False CertificateLacksNames"),
			HaveSuffix(
				"the names were requested from cert-manager, and Certificate x-client-cert reports: the issuer allows no such name")))

		By("removing spec.keyspaces while members still use the DNS names")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces = nil })
		Eventually(f.keyspacesReady).WithTimeout(waitTimeout).Should(BeEmpty())
		f.awaitReady()
		Expect(names()).To(hasKeyspaceWildcard)
		stop()
		f.expectNothingWritten()
	})
})
