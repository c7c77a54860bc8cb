package controllertest

import (
	"context"
	"errors"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/resources"
)

// asRestored returns the metadata with which tools such as Velero recreate an object.
func asRestored(o client.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: o.GetNamespace(), Name: o.GetName(), Labels: o.GetLabels(), Annotations: o.GetAnnotations(),
		Finalizers: o.GetFinalizers(),
	}
}

func awaitDeleted(ctx context.Context, o client.Object) {
	GinkgoHelper()
	Eventually(func() error {
		return kube.Get(ctx, client.ObjectKeyFromObject(o), o.DeepCopyObject().(client.Object))
	}).WithTimeout(waitTimeout).Should(MatchError(apierrors.IsNotFound, "IsNotFound"), "%T %s still exists", o, o.GetName())
}

var _ = Describe("A cluster that is deleted while its first member starts", func() {
	// The member has served and may have data, but the operator has never reached it.
	DescribeTable("starts with its existing data when it is recreated", func(ctx SpecContext, recorded bool) {
		f := newFixture(ctx)
		f.startOperator()
		f.fake.SetErrorHook(func(call string) error {
			if strings.HasPrefix(call, "look") {
				return errors.New("no route to host")
			}
			return nil
		})
		f.create(1)
		Eventually(func() bool { return f.fake.IsServerReady("x-0") }).WithTimeout(waitTimeout).Should(BeTrue())
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		pvc := f.pvcs()["data-x-0"]
		Expect(pvc.Annotations).NotTo(HaveKey(annotationMember))
		Expect(pvc.Annotations).To(HaveKey(annotationToken))
		if !recorded { // PVCs from earlier operator versions do not record the cluster token
			base := pvc.DeepCopy()
			delete(pvc.Annotations, annotationToken)
			Expect(kube.Patch(ctx, &pvc, client.MergeFrom(base))).To(Succeed())
			Eventually(time.Now).WithTimeout(waitTimeout).
				Should(BeTemporally(">=", pvc.CreationTimestamp.Add(time.Second)), "timestamps have a resolution of one second")
		}
		f.fake.SetErrorHook(nil)
		f.create(1)
		f.awaitReady()
		Expect(f.pvcs()["data-x-0"].UID).To(Equal(pvc.UID))
		Expect(f.cluster().Status.ClusterID).To(Equal(formatID(f.fake.ClusterID())))
		f.scale(3)
		f.awaitReady()
	},
		Entry("from a PVC that records the cluster token", true),
		Entry("from a PVC that does not", false),
	)
})

var _ = Describe("A cluster that is recreated while its old volumes are being deleted", func() {
	It("waits for the deletion, and bootstraps on new volumes", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, withVolumeDeletion)
		f.awaitReady()
		pod := f.pods()["x-0"]
		f.kubelet.hold(&pod, true)
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		f.awaitClusterGone()
		f.create(1, withVolumeDeletion)
		f.awaitReason("EarlierCluster")
		f.kubelet.hold(&pod, false)
		settings := &corev1.ConfigMap{}
		Eventually(func(g Gomega) {
			g.Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: resources.ConfigMapName(f.name)}, settings)).To(Succeed())
			g.Expect(metav1.IsControlledBy(settings, f.cluster())).To(BeTrue())
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(settings.Data["x-0.yaml"]).To(ContainSubstring("initial-cluster-state: new"))
		Eventually(f.pods).WithTimeout(waitTimeout).Should(HaveKey("x-0"))
		Expect(f.pvcs()["data-x-0"].Annotations).NotTo(HaveKey(annotationMember))
	})
})

var _ = Describe("The CA Secret", func() {
	It("lives as long as the PVCs", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, withMutualTLS)
		f.awaitReady()
		ca, mounted := f.secret("x-ca"), f.secret("x-tls")
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(f.leftoverObjects).WithTimeout(waitTimeout).Should(BeEmpty())
		awaitDeleted(ctx, mounted)

		f.create(1, withMutualTLS, withVolumeDeletion)
		f.awaitReady()
		Expect(f.secret("x-tls").Data["client-ca.crt"]).To(Equal(mounted.Data["client-ca.crt"]))
		Expect(metav1.IsControlledBy(f.secret("x-ca"), f.cluster())).
			To(BeTrue(), "the CA would be lost with the last PVC of a running cluster")
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		awaitDeleted(ctx, ca)
	})
})
