package controllertest

import (
	"context"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

func (c recordingMembers) EnableAuth(ctx context.Context, e []string, password string) error {
	return c.recorder.record("enable", "auth", c.recorder.members.EnableAuth(ctx, e, password))
}

func (c recordingMembers) DisableAuth(ctx context.Context, e []string) error {
	return c.recorder.record("disable", "auth", c.recorder.members.DisableAuth(ctx, e))
}

func (c recordingMembers) ChangePassword(ctx context.Context, e []string, password string) error {
	return c.recorder.record("change", "password", c.recorder.members.ChangePassword(ctx, e, password))
}

func withAuth(c *v1alpha1.MetaStoreCluster) {
	c.Spec.Auth = &v1alpha1.AuthSpec{RootCredentialsSecretRef: v1alpha1.SecretRef{Name: "root"}}
}

// writePassword creates or updates the Secret that withAuth references.
func (f *fixture) writePassword(password string) {
	GinkgoHelper()
	s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "root"}}
	if password != "" {
		s.Data = map[string][]byte{"password": []byte(password)}
	}
	err := kube.Create(f.ctx, s)
	if err != nil {
		Expect(client.IgnoreAlreadyExists(err)).To(Succeed())
		err = kube.Update(f.ctx, s)
	}
	Expect(err).NotTo(HaveOccurred())
}

// awaitAuth waits until the cluster is Ready and authentication is enabled with the given root password. An
// empty password expects authentication to be disabled.
func (f *fixture) awaitAuth(password string) {
	GinkgoHelper()
	Eventually(func(g Gomega) {
		enabled, now := f.fake.Auth()
		g.Expect(enabled).To(Equal(password != ""))
		g.Expect(f.pollNotConvergedReason()).To(BeEmpty())
		if password == "" {
			g.Expect(f.condition(v1alpha1.ConditionAuthReady)).To(BeEmpty())
			return
		}
		g.Expect(now).To(Equal(password))
		g.Expect(f.condition(v1alpha1.ConditionAuthReady)).To(HavePrefix("True UsersChecked"))
	}).WithTimeout(waitTimeout).Should(Succeed(), func() string {
		return f.condition("Ready") + "\n" + f.condition("AuthReady")
	})
}

var _ = Describe("Authentication", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) { f = newFixture(ctx) })
	stalled := func() string { return f.condition(v1alpha1.ConditionStalled) }

	It("is enabled at bootstrap, follows password changes, and can be disabled", func(ctx SpecContext) {
		f.ctx = ctx
		stop := f.startOperator()
		f.create(3, withAuth)
		Eventually(stalled).WithTimeout(waitTimeout).Should(
			Equal("True CredentialsMissing: spec.auth.rootCredentialsSecretRef references Secret root, " +
				"which does not exist; create it, or reference another Secret"))
		Expect(f.pods()).To(BeEmpty(), "the cluster was bootstrapped without the requested authentication")
		f.writePassword("")
		Eventually(stalled).WithTimeout(waitTimeout).Should(ContainSubstring("has no password; add one under the key password"))
		f.writePassword("first")
		f.awaitReady()
		f.awaitAuth("first")
		f.writePassword("second")
		f.awaitAuth("second")
		Expect(f.secret("x-auth").Data).To(Equal(map[string][]byte{"password": []byte("second")}))

		By("deleting the Secret: the operator continues with its saved password")
		Expect(kube.Delete(ctx, f.secret("root"))).To(Succeed())
		Eventually(stalled).WithTimeout(waitTimeout).Should(ContainSubstring("does not exist"))
		Expect(f.condition(v1alpha1.ConditionAvailable)).To(HavePrefix("True"))
		f.scale(1)
		Eventually(func() int { return len(f.pods()) }).WithTimeout(waitTimeout).Should(Equal(1))
		f.writePassword("third")
		f.awaitAuth("third")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Auth = nil })
		f.awaitAuth("")
		Expect(f.secret("x-auth").Data).To(BeEmpty())
		stop()
		f.expectNothingWritten()
	})

	It("is left unchanged if enabled externally, and the operator accepts the existing password", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		f.fake.SetAuth(true, "theirs")
		Eventually(stalled).WithTimeout(waitTimeout).
			Should(HavePrefix("True CredentialsRefused: authentication is enabled, but the operator has no root password"))
		Expect(f.condition(v1alpha1.ConditionAvailable)).To(HavePrefix("Unknown"))
		f.writePassword("wrong")
		f.edit(withAuth)
		Eventually(stalled).WithTimeout(waitTimeout).
			Should(HavePrefix("True CredentialsRefused: the members reject the root password in Secret root"))
		Expect(f.condition(v1alpha1.ConditionAuthReady)).To(HavePrefix("False CredentialsRefused"))
		f.writePassword("theirs")
		f.awaitAuth("theirs")
		Expect(f.fake.ChangeLog()).NotTo(ContainElement("change password"))
	})
})

var _ = Describe("An operator that crashes after each authentication RPC", func() {
	It("enables authentication, changes the password and disables authentication, once each", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.writePassword("first")
		f.bootstrap(1)
		before := len(f.fake.ChangeLog())

		f.edit(withAuth)
		crashedAfter := f.reconcileUntilReady()
		f.writePassword("second")
		crashedAfter = append(crashedAfter, f.reconcileUntilReady()...)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Auth = nil })
		crashedAfter = append(crashedAfter, f.reconcileUntilReady()...)

		Expect(f.fake.ChangeLog()[before:]).To(Equal([]string{"enable auth", "change password", "disable auth"}))
		for _, call := range []string{"patch x-auth", "enable", "change", "disable", "status"} {
			Expect(crashedAfter).To(ContainElement(HavePrefix(call)))
		}
	})
})
