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

func (c countedMembers) EnableAuth(ctx context.Context, e []string, password string) error {
	return c.n.count("enable", "auth", c.n.members.EnableAuth(ctx, e, password))
}

func (c countedMembers) DisableAuth(ctx context.Context, e []string) error {
	return c.n.count("disable", "auth", c.n.members.DisableAuth(ctx, e))
}

func (c countedMembers) ChangePassword(ctx context.Context, e []string, password string) error {
	return c.n.count("change", "password", c.n.members.ChangePassword(ctx, e, password))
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
func (f *fixture) expectUsers(password string) {
	GinkgoHelper()
	Eventually(func(g Gomega) {
		enabled, now := f.fake.Users()
		g.Expect(enabled).To(Equal(password != ""))
		g.Expect(f.unsettled()).To(BeEmpty())
		if password == "" {
			g.Expect(f.condition(v1alpha1.ConditionAuthReady)).To(BeEmpty())
			return
		}
		g.Expect(now).To(Equal(password))
		g.Expect(f.condition(v1alpha1.ConditionAuthReady)).To(HavePrefix("True UsersChecked"))
	}).WithTimeout(patience).Should(Succeed(), func() string {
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
		Eventually(stalled).WithTimeout(patience).Should(
			Equal("True CredentialsMissing: spec.auth.rootCredentialsSecretRef references Secret root, which does not exist; create it, or reference another Secret"))
		Expect(f.pods()).To(BeEmpty(), "the cluster was bootstrapped without the requested authentication")
		f.writePassword("")
		Eventually(stalled).WithTimeout(patience).Should(ContainSubstring("has no password; add one under the key password"))
		f.writePassword("first")
		f.awaitReady()
		f.expectUsers("first")
		f.writePassword("second")
		f.expectUsers("second")
		Expect(f.secret("x-auth").Data).To(Equal(map[string][]byte{"password": []byte("second")}))

		By("deleting the Secret: the operator continues with its saved password")
		Expect(kube.Delete(ctx, f.secret("root"))).To(Succeed())
		Eventually(stalled).WithTimeout(patience).Should(ContainSubstring("does not exist"))
		Expect(f.condition(v1alpha1.ConditionAvailable)).To(HavePrefix("True"))
		f.scale(1)
		Eventually(func() int { return len(f.pods()) }).WithTimeout(patience).Should(Equal(1))
		f.writePassword("third")
		f.expectUsers("third")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Auth = nil })
		f.expectUsers("")
		Expect(f.secret("x-auth").Data).To(BeEmpty())
		stop()
		f.expectNothingWritten()
	})

	It("is left unchanged if enabled externally, and the operator accepts the existing password", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		f.fake.SetUsers(true, "theirs")
		Eventually(stalled).WithTimeout(patience).Should(HavePrefix("True CredentialsRefused: authentication is enabled, but the operator has no root password"))
		Expect(f.condition(v1alpha1.ConditionAvailable)).To(HavePrefix("Unknown"))
		f.writePassword("wrong")
		f.edit(withAuth)
		Eventually(stalled).WithTimeout(patience).Should(HavePrefix("True CredentialsRefused: the members reject the root password in Secret root"))
		Expect(f.condition(v1alpha1.ConditionAuthReady)).To(HavePrefix("False CredentialsRefused"))
		f.writePassword("theirs")
		f.expectUsers("theirs")
		Expect(f.fake.Changes()).NotTo(ContainElement("change password"))
	})
})

var _ = Describe("An operator that crashes after each authentication RPC", func() {
	It("enables authentication, changes the password and disables authentication, once each", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.writePassword("first")
		f.bootstrap(1)
		before := len(f.fake.Changes())

		f.edit(withAuth)
		died := f.passUntilReady()
		f.writePassword("second")
		died = append(died, f.passUntilReady()...)
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Auth = nil })
		died = append(died, f.passUntilReady()...)

		Expect(f.fake.Changes()[before:]).To(Equal([]string{"enable auth", "change password", "disable auth"}))
		for _, call := range []string{"patch x-auth", "enable", "change", "disable", "status"} {
			Expect(died).To(ContainElement(HavePrefix(call)))
		}
	})
})
