package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A ResourceQuota", func() {
	DescribeTable("is reported by a cluster whose next member it blocks",
		func(ctx SpecContext, name corev1.ResourceName, hardLimit, refused string) {
			f := newFixture(ctx)
			quota := f.createQuota(name, hardLimit, "0")
			f.startOperator()
			f.create(3)
			f.awaitStalled(v1alpha1.ReasonPodCreateRejected, "pod x-1 could not be created: "+refused)
			ready := meta.FindStatusCondition(f.cluster().Status.Conditions, v1alpha1.ConditionReady)
			Expect(ready.Reason).To(Equal(v1alpha1.ReasonPodCreateRejected), "what kubectl get shows")
			Expect(ready.Message).To(HaveSuffix("; raise that ResourceQuota, or delete workloads that consume it"))
			Expect(kube.Delete(ctx, quota)).To(Succeed())
			f.awaitReady()
		},
		Entry("a pod quota", corev1.ResourcePods, "1", `pods "x-1" is forbidden: exceeded quota: limit`),
		Entry("a storage quota", corev1.ResourceRequestsStorage, "1Gi",
			`persistentvolumeclaims "data-x-1" is forbidden: exceeded quota: limit`),
	)
})

// createQuota creates a partly used ResourceQuota. The suite does not run the quota controller, which counts
// existing objects; the API server only checks new ones.
func (f *fixture) createQuota(name corev1.ResourceName, hardLimit, used string) *corev1.ResourceQuota {
	GinkgoHelper()
	quota := &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "limit"},
		Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{name: resource.MustParse(hardLimit)}},
	}
	Expect(kube.Create(f.ctx, quota)).To(Succeed())
	quota.Status = corev1.ResourceQuotaStatus{Hard: quota.Spec.Hard, Used: corev1.ResourceList{name: resource.MustParse(used)}}
	Expect(kube.Status().Update(f.ctx, quota)).To(Succeed())
	return quota
}
