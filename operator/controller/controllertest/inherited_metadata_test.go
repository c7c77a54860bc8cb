package controllertest

import (
	"fmt"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

func withInherited(value string) func(*v1alpha1.MetaStoreCluster) {
	return func(c *v1alpha1.MetaStoreCluster) {
		c.Spec.InheritedMetadata = &v1alpha1.InheritedMetadata{
			Labels:      map[string]v1alpha1.LabelValue{"team": v1alpha1.LabelValue(value)},
			Annotations: map[string]v1alpha1.AnnotationValue{"example.org/team": v1alpha1.AnnotationValue(value)},
		}
	}
}

// inheritedValues returns the label and annotation of withInherited, joined by a comma, for each object of these
// kinds. It fails if a kind has no object.
func (f *fixture) inheritedValues(g Gomega, kinds ...string) map[string]string {
	values := map[string]string{}
	for _, kind := range kinds {
		gvk, _ := schema.ParseKindArg(kind)
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(*gvk)
		g.Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
		g.Expect(list.Items).NotTo(BeEmpty(), kind)
		for _, o := range list.Items {
			values[gvk.Kind+"/"+o.GetName()] = fmt.Sprintf("%s,%s", o.GetLabels()["team"], o.GetAnnotations()["example.org/team"])
		}
	}
	return values
}

var _ = Describe("Inherited metadata", func() {
	It("is added to, changed on and removed from the objects of a cluster and its keyspaces", func(ctx SpecContext) {
		secure := withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}})
		f := newKeyspaceFixture(ctx, withInherited("a"), secure, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.NetworkPolicy = &v1alpha1.NetworkPolicySpec{}
		})
		f.createKeyspace("blue")
		f.awaitKeyspace("blue")
		patchObject(ctx, f.fetch("data-x-0", &corev1.PersistentVolumeClaim{}), func(o client.Object) { o.GetLabels()["mine"] = "kept" })
		expectAll := func(want string) {
			GinkgoHelper()
			f.awaitReady()
			Eventually(func(g Gomega) {
				values := f.inheritedValues(g, "StatefulSet.v1.apps", "Pod.v1.", "PersistentVolumeClaim.v1.", "Service.v1.",
					"ConfigMap.v1.", "Secret.v1.", "PodDisruptionBudget.v1.policy", "NetworkPolicy.v1.networking.k8s.io",
					"EndpointSlice.v1.discovery.k8s.io", "Endpoints.v1.")
				g.Expect(values).To(And(HaveKey("Secret/blue-keyspace"), HaveKey("Secret/x-ca"), HaveEach(want)))
			}).WithTimeout(waitTimeout).Should(Succeed())
		}
		expectAll("a,a")

		f.edit(withInherited("b"))
		expectAll("b,b")
		Expect(f.statefulSet().Spec.VolumeClaimTemplates[0].Labels).To(HaveKeyWithValue("team", "b"), "for policies on new PVCs")

		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.InheritedMetadata = nil })
		expectAll(",")
		Expect(f.pvcs()["data-x-0"].Labels).To(HaveKeyWithValue("mine", "kept"))
	})

	It("reaches a keyspace's backups and archiver, which get its scheduling but no sidecar", func(ctx SpecContext) {
		host := newBackupFixture(ctx)
		host.createAvailableCluster(withInherited("a"), func(c *v1alpha1.MetaStoreCluster) {
			sidecar := v1alpha1.Sidecar{Name: "shipper", Image: "shipper:1"}
			c.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{Sidecars: []v1alpha1.Sidecar{sidecar}}}
		})
		f := newBackupFixture(ctx)
		f.createReadyKeyspace("blue", func(k *v1alpha1.MetaStoreKeyspace) {
			k.Spec.ClusterRef = v1alpha1.KeyspaceClusterRef{Namespace: host.namespace, Name: host.name}
		})
		f.kubelet.setJobCommand(func([]string) (string, int32, bool) { return "", 0, false }) // the Job keeps running
		mgr := newManager(operatorConfig, f.namespace)
		backups, schedules := f.reconcilers(mgr.GetClient(), kube) // the operator's role covers only one namespace
		schedules.DefaultServerImage = backups.DefaultServerImage
		Expect(backups.SetupWithManager(mgr)).To(Succeed())
		Expect(schedules.SetupWithManager(mgr)).To(Succeed())
		startManager(mgr)

		b := f.createBackup("a", forKeyspace("blue"), func(s *v1alpha1.MetaStoreBackupSpec) {
			s.Scheduling = &v1alpha1.JobScheduling{Tolerations: []corev1.Toleration{{Key: "tenant", Value: "blue"}}}
		})
		s := &v1alpha1.MetaStoreBackupSchedule{}
		s.Namespace, s.Name = f.namespace, "s"
		s.Spec.Schedule, s.Spec.Template.Spec, s.Spec.Changes = "0 0 1 1 *", b.Spec, &v1alpha1.ChangesSpec{}
		Expect(kube.Create(ctx, s)).To(Succeed())
		Eventually(func(g Gomega) {
			values := f.inheritedValues(g, "Job.v1.batch", "Pod.v1.", "Deployment.v1.apps", "PersistentVolumeClaim.v1.")
			g.Expect(values).To(HaveEach("a,a"))
		}).WithTimeout(waitTimeout).Should(Succeed())
		pods := &corev1.PodList{}
		Expect(kube.List(ctx, pods, client.InNamespace(f.namespace))).To(Succeed())
		Expect(pods.Items).To(HaveEach(HaveField("Spec", And(
			HaveField("Tolerations", ContainElement(HaveField("Key", "tenant"))), HaveField("Containers", HaveLen(1))))))
	})
})
