package e2e

import (
	"context"
	"fmt"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// expectRestoreRolledBack starts an in-place restore while no member pod can start, and deletes the restore
// before the operator times out. The cluster must return to its previous state.
func (c *cluster) expectRestoreRolledBack(ctx context.Context, node string, source *v1alpha1.RestoreSource) {
	GinkgoHelper()
	env.requireNodeAccess()
	before, ids := c.awaitReady(ctx), c.memberIDs(ctx)
	want, revision := readKeys(ctx, c.serviceClient(ctx), "")
	volume := env.volumePath(ctx, c.key.Namespace, "data-"+c.podName(0))
	files := env.runOnNode(ctx, node, "ls "+volume)

	allow := env.denyMemberPods(ctx, c.key.Namespace)
	c.createRestore(ctx, "undone", v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreInPlace, ClusterName: c.key.Name, ConfirmClusterName: c.key.Name, Source: source,
		AllowForeignCluster: ptr.To(true), RevisionBump: ptr.To(3 * restoreBump),
	})
	r := &v1alpha1.MetaStoreRestore{}
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(env.client.Get(ctx, client.ObjectKey{Namespace: c.key.Namespace, Name: "undone"}, r)).To(Succeed())
		g.Expect(r.Status.Steps).To(ContainElement(HaveField("Name", v1alpha1.RestoreStepStart)), "%+v", r.Status)
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	Expect(env.runOnNode(ctx, node, "ls "+volume)).NotTo(Equal(files), "the old data was not kept next to the restored data")
	Expect(env.client.Delete(ctx, r)).To(Succeed())
	env.awaitDeleted(ctx, r)
	allow(ctx)

	after := c.awaitReady(ctx)
	Expect(after.Status.ClusterID).To(Equal(before.Status.ClusterID))
	Expect(c.memberIDs(ctx)).To(Equal(ids))
	got, back := readKeys(ctx, c.serviceClient(ctx), "")
	Expect(got).To(Equal(want))
	Expect(back).To(Equal(revision))
	Expect(env.runOnNode(ctx, node, "ls "+volume)).To(Equal(files))
	c.expectSameData(ctx, len(ids))
}

// denyMemberPods makes the API server reject new member pods until allow is called.
func (e *environment) denyMemberPods(ctx context.Context, namespace string) (allow func(context.Context)) {
	GinkgoHelper()
	const refusal = "no member starts here for now"
	policy := fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: %[1]s}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[1]s}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations:
  - expression: "!has(object.metadata.labels) || !('app.kubernetes.io/component' in object.metadata.labels) || object.metadata.labels['app.kubernetes.io/component'] != 'member'"
    message: %[2]s
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: %[1]s}
spec: {policyName: %[1]s, validationActions: [Deny]}
`, namespace, refusal)
	_, err := e.runKubectl(ctx, policy, "apply", "-f", "-")
	Expect(err).NotTo(HaveOccurred())
	allow = func(ctx context.Context) {
		_, err := e.runKubectl(ctx, policy, "delete", "--ignore-not-found", "-f", "-")
		Expect(err).NotTo(HaveOccurred())
	}
	DeferCleanup(allow)
	Eventually(func(ctx context.Context) error {
		return e.client.Create(ctx, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: namespace, Name: "probe", Labels: map[string]string{"app.kubernetes.io/component": "member"},
			},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "probe", Image: e.serverImage}}},
		}, client.DryRunAll)
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(MatchError(ContainSubstring(refusal)))
	return allow
}

// expectPreUpdateBackup switches the cluster to a new tag of the same image, and expects a backup that
// completed before any pod ran that tag.
func (c *cluster) expectPreUpdateBackup(ctx context.Context, destination v1alpha1.BackupDestination) {
	GinkgoHelper()
	env.requireNodeAccess()
	image := env.serverImage + "-again"
	env.runOnNode(ctx, c.pod(ctx, 0).Spec.NodeName, fmt.Sprintf("ctr -n k8s.io images tag --force %s %s", env.serverImage, image))
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.Image = image
		object.Spec.Update = &v1alpha1.UpdateSpec{PreUpdateBackup: &v1alpha1.BackupSettings{Destination: destination}}
	})
	c.awaitReady(ctx)
	list := &v1alpha1.MetaStoreBackupList{}
	Expect(env.client.List(ctx, list, client.InNamespace(c.key.Namespace), client.HasLabels{v1alpha1.LabelPurpose})).To(Succeed())
	Expect(list.Items).To(HaveLen(1))
	b, pod := list.Items[0], c.pod(ctx, 0)
	Expect(b.Spec.ClusterRef.Name).To(Equal(c.key.Name))
	Expect(meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete)).To(BeTrue(), "%+v", b.Status.Conditions)
	Expect(pod.Spec.Containers[0].Image).To(Equal(image))
	Expect(pod.CreationTimestamp.Time).
		NotTo(BeTemporally("<", b.Status.CompletedAt.Time), "the pod had the image before the backup was complete")
}
