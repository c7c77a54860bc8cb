package controllertest

import (
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A LimitRange that the members satisfy", func() {
	It("does not block a restore", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.useArtifact(fakeArtifact{})
		minResources := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m")}
		Expect(kube.Create(ctx, &corev1.LimitRange{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "least"},
			Spec:       corev1.LimitRangeSpec{Limits: []corev1.LimitRangeItem{{Type: corev1.LimitTypeContainer, Min: minResources}}},
		})).To(Succeed())
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Resources = &v1alpha1.MemberResources{Requests: minResources}
		})
		f.awaitReady()
		f.createRestore(v1alpha1.RestoreInPlace)
		Expect(f.awaitRestore(v1alpha1.ConditionComplete).Message).NotTo(ContainSubstring("could not be deleted"))
		Expect(f.lastJobArgs("finish")).NotTo(BeNil())
		f.awaitReady()
	})
})
