package controllertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

var _ = Describe("The peer port", func() {
	ready := func(f *fixture) func() string {
		return func() string { return f.condition(v1alpha1.ConditionNetworkPolicyReady) }
	}

	It("has a NetworkPolicy that is restored after an edit or deletion", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, withNetworkPolicy)
		f.awaitReady()
		Eventually(ready(f)).WithTimeout(waitTimeout).Should(HavePrefix("True NetworkPolicyExists"))
		p := f.networkPolicy()
		Expect(metav1.IsControlledBy(p, f.cluster())).To(BeTrue(), "it is deleted with the cluster")
		wanted := p.Spec
		By("opening the port")
		patchObject(ctx, p, func(p *networkingv1.NetworkPolicy) {
			p.Spec.Ingress = []networkingv1.NetworkPolicyIngressRule{{}}
		}, client.FieldOwner("kubectl-edit"))
		Eventually(func() networkingv1.NetworkPolicySpec { return f.networkPolicy().Spec }).WithTimeout(waitTimeout).Should(Equal(wanted))
		By("removing its labels")
		patchObject(ctx, f.networkPolicy(), func(p *networkingv1.NetworkPolicy) { p.Labels = nil }, client.FieldOwner("kubectl-edit"))
		Eventually(func() map[string]string {
			return f.networkPolicy().Labels
		}).WithTimeout(waitTimeout).Should(Equal(resources.CommonLabels(f.name)))
		By("removing its owner")
		patchObject(ctx, f.networkPolicy(), func(p *networkingv1.NetworkPolicy) { p.OwnerReferences = nil },
			client.FieldOwner("kubectl-edit"))
		Eventually(func() bool { return metav1.IsControlledBy(f.networkPolicy(), f.cluster()) }).WithTimeout(waitTimeout).Should(BeTrue())
		By("deleting it")
		Expect(kube.Delete(ctx, f.networkPolicy())).To(Succeed())
		Eventually(func(g Gomega) {
			p := &networkingv1.NetworkPolicy{}
			g.Expect(kube.Get(ctx, f.policyKey(), p)).To(Succeed())
			g.Expect(p.Spec).To(Equal(wanted))
		}).WithTimeout(waitTimeout).Should(Succeed())
	})

	It("has a NetworkPolicy only while the spec enables one", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1)
		f.awaitReady()
		policies := func(g Gomega) []networkingv1.NetworkPolicy {
			list := &networkingv1.NetworkPolicyList{}
			g.Expect(kube.List(ctx, list, client.InNamespace(f.namespace))).To(Succeed())
			return list.Items
		}
		Expect(policies(Default)).To(BeEmpty())
		By("enabling the NetworkPolicy")
		f.edit(withNetworkPolicy)
		Eventually(ready(f)).WithTimeout(waitTimeout).Should(HavePrefix("True NetworkPolicyExists"))
		Expect(f.networkPolicy().Spec.Ingress[1].From).To(BeEmpty())
		By("restricting the clients")
		clients := []networkingv1.NetworkPolicyPeer{{PodSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}}}}
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.NetworkPolicy.ClientsFrom = clients })
		Eventually(func() []networkingv1.NetworkPolicyPeer {
			return f.networkPolicy().Spec.Ingress[1].From
		}).WithTimeout(waitTimeout).Should(Equal(clients))
		By("disabling the NetworkPolicy")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.NetworkPolicy = nil })
		Eventually(policies).WithTimeout(waitTimeout).Should(BeEmpty())
		Eventually(ready(f)).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	It("keeps an unmanaged NetworkPolicy when the spec enables none", func(ctx SpecContext) {
		f := newFixture(ctx)
		foreign := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{
			Namespace: f.namespace, Name: f.policyKey().Name, Labels: resources.CommonLabels(f.name),
		}}
		Expect(kube.Create(ctx, foreign)).To(Succeed())
		f.startOperator()
		f.create(1)
		f.awaitReady()
		f.expectNothingWritten()
		Expect(f.networkPolicy().ResourceVersion).To(Equal(foreign.ResourceVersion))
	})

	It("has no NetworkPolicy while writing it fails, and reconciliation continues", func(ctx SpecContext) {
		f := newFixture(ctx)
		var repaired atomic.Bool
		config := rest.CopyConfig(operatorConfig)
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodGet || repaired.Load() || !strings.Contains(r.URL.Path, "/networkpolicies/") {
					return next.RoundTrip(r)
				}
				status := apierrors.NewInternalError(errors.New("failed calling webhook")).ErrStatus
				status.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
				body, err := json.Marshal(status)
				return &http.Response{
					StatusCode: http.StatusInternalServerError, Request: r,
					Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(bytes.NewReader(body)),
				}, err
			})
		})
		f.startOperatorAs(config)
		f.create(1, withNetworkPolicy)
		f.awaitReady()
		Expect(ready(f)()).To(HavePrefix("False NetworkPolicyMissing"))
		Expect(ready(f)()).To(ContainSubstring("failed calling webhook"))
		f.scale(3)
		f.awaitReady()
		By("repairing the webhook")
		repaired.Store(true)
		Eventually(ready(f)).WithTimeout(waitTimeout).Should(HavePrefix("True NetworkPolicyExists"))
	})

	It("has no NetworkPolicy while an unmanaged one conflicts, and the cluster stays available", func(ctx SpecContext) {
		f := newFixture(ctx)
		foreign := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.policyKey().Name}}
		Expect(kube.Create(ctx, foreign)).To(Succeed())
		f.startOperator()
		f.create(1, withNetworkPolicy)
		f.awaitReady()
		Expect(ready(f)()).To(HavePrefix("False NetworkPolicyMissing"))
		Expect(ready(f)()).To(ContainSubstring("NetworkPolicy x-peers already exists and is not managed by the operator"))
		Expect(f.networkPolicy().ResourceVersion).To(Equal(foreign.ResourceVersion))
		Expect(kube.Delete(ctx, foreign)).To(Succeed())
		Eventually(ready(f)).WithTimeout(waitTimeout).Should(HavePrefix("True NetworkPolicyExists"))
	})

	DescribeTable("has no NetworkPolicy while the operator's RBAC is outdated, and the cluster stays available",
		func(ctx SpecContext, wantMessage string, left ...string) {
			f := newFixture(ctx)
			role := &rbacv1.ClusterRole{}
			Expect(kube.Get(ctx, client.ObjectKey{Name: "metastore-operator"}, role)).To(Succeed())
			whole := slices.Clone(role.Rules)
			for i := range role.Rules {
				if slices.Contains(role.Rules[i].Resources, "networkpolicies") {
					role.Rules[i].Verbs = left
				}
			}
			role.Rules = slices.DeleteFunc(role.Rules, func(r rbacv1.PolicyRule) bool { return len(r.Verbs) == 0 })
			role.ObjectMeta = metav1.ObjectMeta{Name: "old-" + f.namespace}
			Expect(kube.Create(ctx, role)).To(Succeed())
			binding := &rbacv1.ClusterRoleBinding{
				ObjectMeta: metav1.ObjectMeta{Name: role.Name},
				RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role.Name},
				Subjects:   []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: role.Name}},
			}
			Expect(kube.Create(ctx, binding)).To(Succeed())
			config := rest.CopyConfig(adminConfig)
			config.Impersonate.UserName = role.Name
			f.startOperatorAs(config)
			f.create(1, withNetworkPolicy)
			f.awaitReady()
			Expect(ready(f)()).To(HavePrefix("False NetworkPolicyMissing"))
			Expect(ready(f)()).To(ContainSubstring(wantMessage))
			By("upgrading the role")
			patchObject(ctx, role, func(r *rbacv1.ClusterRole) { r.Rules = whole })
			Eventually(ready(f)).WithTimeout(waitTimeout).Should(HavePrefix("True NetworkPolicyExists"))
		},
		Entry("without access to NetworkPolicies", "the operator is not permitted to read NetworkPolicies"),
		Entry("with read-only access", `cannot patch resource "networkpolicies"`, "get", "list", "watch"),
	)
})

// withNetworkPolicy enables the NetworkPolicy.
func withNetworkPolicy(c *v1alpha1.MetaStoreCluster) {
	c.Spec.NetworkPolicy = &v1alpha1.NetworkPolicySpec{}
}

func (f *fixture) policyKey() client.ObjectKey {
	return client.ObjectKey{Namespace: f.namespace, Name: resources.PeerNetworkPolicyName(f.name)}
}

// networkPolicy returns the NetworkPolicy of the peer port.
func (f *fixture) networkPolicy() *networkingv1.NetworkPolicy {
	GinkgoHelper()
	p := &networkingv1.NetworkPolicy{}
	Expect(kube.Get(f.ctx, f.policyKey(), p)).To(Succeed())
	return p
}
