package controllertest

import (
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

var _ = Describe("A client of a cluster with keyspaces", func() {
	It("references only mounted files, even if an unmanaged Secret has the name of the CA Secret", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		unmanaged := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "x-ca"}, Data: map[string][]byte{"a": []byte("b")},
		}
		Expect(kube.Create(ctx, unmanaged)).To(Succeed())
		f.writeTLSSecret("mine", newUserCA(), f.memberDNSNames()...)
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, userSecretSource))
		f.awaitReady()
		// missing returns the files that the member config references but the mounted Secret lacks.
		missing := func(g Gomega) (out []string) {
			settings := &corev1.ConfigMap{}
			g.Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: "x-members"}, settings)).To(Succeed())
			data := f.secret("x-tls").Data
			for _, text := range settings.Data {
				for _, word := range strings.Fields(text) {
					if file, found := strings.CutPrefix(word, "/etc/metastore/tls/"); found && len(data[file]) == 0 {
						out = append(out, file)
					}
				}
			}
			return out
		}
		knows := func(annotation string) func(Gomega) {
			return func(g Gomega) {
				g.Expect(missing(g)).To(BeEmpty())
				g.Expect(f.pods()).To(HaveKeyWithValue("x-0", HaveField("Annotations", HaveKey(annotation))))
			}
		}

		f.edit(withKeyspaces)
		Eventually(knows(resources.AnnotationServesKeyspaces)).WithTimeout(waitTimeout).Should(Succeed())
		Expect(f.condition(v1alpha1.ConditionTLSReady)).
			To(ContainSubstring("Secret x-ca already exists and is not managed by the operator"))
		Expect(f.pods()["x-0"].Annotations).NotTo(HaveKey(resources.AnnotationAdminCA))

		Expect(kube.Delete(ctx, unmanaged)).To(Succeed())
		Eventually(knows(resources.AnnotationAdminCA)).WithTimeout(waitTimeout).Should(Succeed())
		f.awaitReady()
		Expect(f.cluster().Status.TLS.Administrators).To(BeTrue())
	})
})
