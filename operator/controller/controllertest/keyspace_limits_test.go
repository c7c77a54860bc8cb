package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

var _ = Describe("A cluster's keyspace limits", func() {
	It("cap what a tenant requests, also for existing keyspaces", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx)
		f.createKeyspace("blue", func(k *v1alpha1.MetaStoreKeyspace) {
			k.Spec.Quota, k.Spec.Watchers = ptr.To(resource.MustParse("5Gi")), ptr.To(int64(50))
		})
		f.awaitKeyspace("blue")

		By("serving without TLS: the Secret has only the endpoint")
		s := f.secret("blue-keyspace")
		Expect(s.Data).To(HaveLen(1))
		Expect(string(s.Data["endpoint"])).To(HavePrefix("http://"))
		Expect(f.tryAccess(s, s)()).To(Succeed())
		Expect(f.keyspaceCondition("blue", v1alpha1.ConditionIsolated)()).
			To(HavePrefix("False NoTLS: Anyone who can reach the members can use the keyspace"))

		By("setting and removing limits")
		settings := func() member.KeyspaceSettings {
			k, err := f.serverKeyspace("blue")
			Expect(err).NotTo(HaveOccurred())
			k.Settings.ClientCA = nil
			return k.Settings
		}
		Expect(settings()).To(Equal(member.KeyspaceSettings{QuotaBytes: 5 << 30, MaxWatchers: 50}))

		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.Limits = &v1alpha1.KeyspaceLimits{
				Quota: ptr.To(resource.MustParse("1Gi")), RequestsPerSecond: ptr.To(int64(500)), Watchers: ptr.To(int64(100)),
			}
		})
		Eventually(settings).WithTimeout(waitTimeout).
			Should(Equal(member.KeyspaceSettings{QuotaBytes: 1 << 30, RequestsPerSecond: 500, MaxWatchers: 50}))
		Eventually(f.keyspaceCondition("blue", v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
			Should(HaveSuffix("; the cluster's limits cap it at quota 1Gi instead of 5Gi"))
		Expect(f.keyspace("blue").Status.QuotaBytes).To(BeEquivalentTo(1 << 30))

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces.Limits = nil })
		Eventually(settings).WithTimeout(waitTimeout).Should(Equal(member.KeyspaceSettings{QuotaBytes: 5 << 30, MaxWatchers: 50}))
	})

	It("apply to a tenant that has taken over its Secret", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx, withMutualTLS)
		f.createKeyspace("blue")
		f.awaitKeyspace("blue")
		before, err := f.serverKeyspace("blue")
		Expect(err).NotTo(HaveOccurred())
		// Remove the labels too, or the operator would adopt the Secret again.
		patchObject(ctx, f.secret("blue-keyspace"), func(s *corev1.Secret) { s.OwnerReferences, s.Labels = nil, nil })
		Eventually(f.keyspaceCondition("blue", v1alpha1.ConditionStalled)).WithTimeout(waitTimeout).Should(HavePrefix("True SecretTaken"))
		Expect(f.keyspace("blue").Status.SecretName).To(BeEmpty())

		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.Limits = &v1alpha1.KeyspaceLimits{Watchers: ptr.To(int64(100))}
		})
		Eventually(f.serverKeyspace).WithArguments("blue").WithTimeout(waitTimeout).Should(
			HaveField("Settings", member.KeyspaceSettings{MaxWatchers: 100, ClientCA: before.Settings.ClientCA}))
	})
})
