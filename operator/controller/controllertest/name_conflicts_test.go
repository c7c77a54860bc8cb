package controllertest

import (
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("An unmanaged object with the name of a cluster", func() {
	unmanaged := map[string]string{"app": "etcd"}

	It("is left unchanged if it is a Service, and the members serve without one", func(ctx SpecContext) {
		f := newFixture(ctx)
		service := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.name},
			Spec:       corev1.ServiceSpec{Selector: unmanaged, Ports: []corev1.ServicePort{{Name: "client", Port: 2379}}},
		}
		Expect(kube.Create(ctx, service)).To(Succeed())
		f.startOperator()
		f.create(1)
		f.awaitReady()
		Expect(f.condition(v1alpha1.ConditionReady)).To(HavePrefix("True " + v1alpha1.ReasonObjectNameConflict))
		now := &corev1.Service{}
		Expect(kube.Get(ctx, f.key(), now)).To(Succeed())
		Expect(now.ResourceVersion).To(Equal(service.ResourceVersion))
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.pods).WithTimeout(waitTimeout).Should(BeEmpty())
		Consistently(func() error { return kube.Get(ctx, f.key(), now) }).WithTimeout(2 * time.Second).Should(Succeed())
	})

	It("keeps the cluster from becoming Ready if it is another cluster's Service", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.name = "other"
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Paused = true })
		other := f.cluster().UID
		f.name = "x"
		Expect(kube.Create(ctx, &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.name, OwnerReferences: []metav1.OwnerReference{{
				APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreCluster, Name: "other",
				UID: other, Controller: ptr.To(true),
			}}},
			Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone},
		})).To(Succeed())
		f.startOperator()
		f.create(1)
		Eventually(func() string {
			return f.condition(v1alpha1.ConditionAllMembersReady)
		}).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		Eventually(func() string { return f.condition(v1alpha1.ConditionReady) }).WithTimeout(waitTimeout).Should(
			HavePrefix("False NameTaken: Service x belongs to MetaStoreCluster other, so this cluster's clients are routed there"))
	})

	It("is left unchanged if it is a StatefulSet, and the cluster reports why it cannot start", func(ctx SpecContext) {
		f := newFixture(ctx)
		set := &appsv1.StatefulSet{
			ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.name},
			Spec: appsv1.StatefulSetSpec{
				Selector: &metav1.LabelSelector{MatchLabels: unmanaged},
				Template: corev1.PodTemplateSpec{
					ObjectMeta: metav1.ObjectMeta{Labels: unmanaged},
					Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "etcd", Image: "registry.test/etcd"}}},
				},
			},
		}
		Expect(kube.Create(ctx, set)).To(Succeed())
		f.startOperator()
		f.create(1)
		f.awaitStalled(v1alpha1.ReasonObjectNameConflict, "StatefulSet/x already exists and is not managed by the operator")
		Expect(f.statefulSet().Generation).To(Equal(set.Generation))
		Expect(f.statefulSet().OwnerReferences).To(BeEmpty())
	})
})
