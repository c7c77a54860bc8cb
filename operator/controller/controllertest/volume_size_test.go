package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

var _ = Describe("A volume size", func() {
	It("that a ResourceQuota refuses blocks neither repair nor a restart, and can be set back", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(3)
		f.awaitReady()
		f.createQuota(corev1.ResourceRequestsStorage, "10Gi", "3Gi")
		f.resize("20Gi")
		f.awaitStalledWith(v1alpha1.ReasonActionRefused, "exceeded quota")

		old := f.memberIDs()["x-2"]
		f.wipe("x-2")
		Eventually(f.memberIDs).WithTimeout(waitTimeout).Should(HaveKeyWithValue("x-2", Not(BeElementOf(old, ""))))
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Version = "1.4.1" })
		Eventually(f.pods).WithTimeout(waitTimeout).Should(And(HaveLen(3), HaveEach(
			HaveField("Spec.Containers", ContainElement(HaveField("Image", HaveSuffix(":1.4.1")))))))

		f.resize("1Gi")
		f.awaitReady()
		Expect(f.volumeSizes()).To(HaveEach("1Gi"))
	})

	It("that no volume got can be set back, and one that they got is kept", func(ctx SpecContext) {
		f := newFixture(ctx)
		quota := f.createQuota(corev1.ResourceRequestsStorage, "10Gi", "0")
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse("20Gi") })
		f.awaitStalledWith(v1alpha1.ReasonPodCreateRejected, "exceeded quota")
		f.resize("2Gi")
		f.awaitReady()
		Expect(kube.Delete(ctx, quota)).To(Succeed())

		f.resize("1Gi")
		f.scale(3)
		f.awaitReady()
		Expect(f.volumeSizes()).To(HaveEach("2Gi"), "the data may need the space")
		Expect(f.condition(v1alpha1.ConditionConfigValid)).To(HavePrefix("True VolumeSizeKept"))
	})

	It("that the storage class cannot provide can be set back", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("fixed") })
		f.awaitReady()
		f.resize("20Gi")
		f.awaitStalledWith(v1alpha1.ReasonVolumeCannotGrow, "set the size back")
		f.resize("1Gi")
		f.awaitReady()
	})

	It("shrinks on request, once the data fits", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse("3Gi") })
		f.awaitReady()
		f.fake.SetUsage(300<<20, member.Usage{})
		uids, quota := f.pvcUIDs(), f.cluster().Status.EffectiveTuning.QuotaBackendBytes
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Storage.Size = resource.MustParse("1Gi")
			c.Spec.Storage.AllowShrink = true
		})
		f.awaitStalledWith(v1alpha1.ReasonDataDoesNotFit, "75% of the quota")
		Expect(f.pvcUIDs()).To(Equal(uids))
		Expect(f.cluster().Status.EffectiveTuning.QuotaBackendBytes).To(Equal(quota))

		f.fake.SetUsage(200<<20, member.Usage{})
		Eventually(f.volumeSizes).WithTimeout(waitTimeout).Should(Equal([]string{"1Gi", "1Gi", "1Gi"}))
		f.awaitReady()
	})
})

var _ = DescribeTable("The StatefulSet is not deleted for a new volume size if a policy denies",
	func(ctx SpecContext, operation admissionregistrationv1.OperationType) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1)
		f.awaitReady()
		uid := f.statefulSet().UID
		f.denyStatefulSets(operation)
		f.resize("2Gi")
		f.awaitStalledWith(v1alpha1.ReasonActionRefused, "recreating the StatefulSet")
		Expect(f.statefulSet()).To(And(HaveField("UID", uid), HaveField("DeletionTimestamp", BeNil())))
	},
	Entry("its creation", admissionregistrationv1.Create),
	Entry("the update that removes its finalizer", admissionregistrationv1.Update),
)

// denyStatefulSets installs an admission policy for the namespace, and waits until it is enforced.
func (f *fixture) denyStatefulSets(operation admissionregistrationv1.OperationType) {
	GinkgoHelper()
	name := metav1.ObjectMeta{Name: f.namespace}
	rule := admissionregistrationv1.RuleWithOperations{
		Operations: []admissionregistrationv1.OperationType{operation},
		Rule: admissionregistrationv1.Rule{
			APIGroups: []string{"apps"}, APIVersions: []string{"v1"}, Resources: []string{"statefulsets"},
		},
	}
	policy := &admissionregistrationv1.ValidatingAdmissionPolicy{ObjectMeta: name}
	policy.Spec.Validations = []admissionregistrationv1.Validation{{Expression: "false"}}
	policy.Spec.MatchConstraints = &admissionregistrationv1.MatchResources{
		NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: f.namespace}},
		ResourceRules:     []admissionregistrationv1.NamedRuleWithOperations{{RuleWithOperations: rule}},
	}
	binding := &admissionregistrationv1.ValidatingAdmissionPolicyBinding{ObjectMeta: name}
	binding.Spec.PolicyName = policy.Name
	binding.Spec.ValidationActions = []admissionregistrationv1.ValidationAction{admissionregistrationv1.Deny}
	for _, o := range []client.Object{policy, binding} {
		Expect(kube.Create(f.ctx, o)).To(Succeed())
		DeferCleanup(func(ctx SpecContext) { Expect(kube.Delete(ctx, o)).To(Succeed()) })
	}
	Eventually(func() error {
		s := f.statefulSet()
		if operation == admissionregistrationv1.Update {
			return kube.Update(f.ctx, s, client.DryRunAll)
		}
		s.ResourceVersion = ""
		return kube.Create(f.ctx, s, client.DryRunAll)
	}).WithTimeout(waitTimeout).Should(MatchError(ContainSubstring("ValidatingAdmissionPolicy")))
}

var _ = Describe("The PodDisruptionBudget of a hibernated cluster", func() {
	It("requires no pods until the cluster resumes", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(3)
		f.awaitReady()
		minAvailable := func() int {
			b := &policyv1.PodDisruptionBudget{}
			Expect(kube.Get(ctx, f.key(), b)).To(Succeed())
			return b.Spec.MinAvailable.IntValue()
		}
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		Eventually(minAvailable).WithTimeout(waitTimeout).Should(BeZero())
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = false })
		Eventually(f.pods).WithTimeout(waitTimeout).ShouldNot(BeEmpty())
		Expect(minAvailable()).To(Equal(2))
	})
})

func (f *fixture) resize(size string) {
	f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse(size) })
}

func (f *fixture) volumeSizes() (sizes []string) {
	for _, pvc := range f.pvcs() {
		sizes = append(sizes, pvc.Spec.Resources.Requests.Storage().String())
	}
	return sizes
}

func (f *fixture) pvcUIDs() map[string]types.UID {
	uids := map[string]types.UID{}
	for name, pvc := range f.pvcs() {
		uids[name] = pvc.UID
	}
	return uids
}

// awaitStalledWith waits for a Stalled condition whose message contains the fragment.
func (f *fixture) awaitStalledWith(reason, fragment string) {
	GinkgoHelper()
	Eventually(f.condition).WithArguments(v1alpha1.ConditionStalled).WithTimeout(waitTimeout).
		Should(And(HavePrefix("True "+reason), ContainSubstring(fragment)))
}
