package e2e

import (
	"context"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
)

// expectPodAdditions gives a cluster with authentication JWT tokens, FIPS mode, an audit file and a sidecar. The
// Secret with the key is missing at first.
func (c *cluster) expectPodAdditions(ctx context.Context, password string) {
	GinkgoHelper()
	By("mounting a Secret that does not exist")
	audit := v1alpha1.VolumeMount{Name: "audit", MountPath: "/var/log/audit"}
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		spec := &object.Spec
		spec.Update = &v1alpha1.UpdateSpec{MinReadySeconds: ptr.To[int32](1)}
		spec.Server = ptr.To(ptr.Deref(spec.Server, v1alpha1.ServerSpec{}))
		spec.Server.Config = map[string]v1alpha1.FlagValue{
			"auth-token": "jwt,priv-key=/etc/metastore/jwt/key,sign-method=HS256",
			"audit-log":  "/var/log/audit/audit.log",
		}
		spec.PodTemplate = ptr.To(ptr.Deref(spec.PodTemplate, v1alpha1.PodTemplateOverlay{}))
		pod := ptr.To(ptr.Deref(spec.PodTemplate.Spec, v1alpha1.PodSpecOverlay{}))
		spec.PodTemplate.Spec = pod
		pod.Env = []v1alpha1.EnvVar{{Name: "GODEBUG", Value: "fips140=on"}}
		pod.Volumes = []v1alpha1.Volume{
			{Name: "jwt", Secret: &corev1.SecretVolumeSource{SecretName: "jwt"}},
			{Name: "audit", EmptyDir: &corev1.EmptyDirVolumeSource{}},
		}
		pod.VolumeMounts = []v1alpha1.VolumeMount{{Name: "jwt", MountPath: "/etc/metastore/jwt"}, audit}
		pod.Sidecars = []v1alpha1.Sidecar{{
			Name:         "gateway",
			Image:        object.Status.Image,
			Args:         []string{"gateway", "start", "--endpoints=127.0.0.1:2379"},
			VolumeMounts: []v1alpha1.VolumeMount{audit},
		}}
	})
	Eventually(func(g Gomega, ctx context.Context) {
		object, err := c.get(ctx)
		g.Expect(err).NotTo(HaveOccurred())
		g.Expect(meta.FindStatusCondition(object.Status.Conditions, v1alpha1.ConditionStalled)).
			To(HaveValue(HaveField("Message", ContainSubstring(`secret "jwt" not found`))))
		g.Expect(object.Status.ReadyReplicas).To(Equal(object.Spec.Replicas - 1))
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())

	By("switching to JWT tokens")
	Expect(env.client.Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.key.Namespace, Name: "jwt"},
		StringData: map[string]string{"key": strings.Repeat("k", 32)},
	})).To(Succeed())
	c.awaitReady(ctx)
	login, err := c.rootClient(password).Authenticate(ctx, "root", password)
	Expect(err).NotTo(HaveOccurred())
	Expect(strings.Split(login.Token, ".")).To(HaveLen(3), "a JWT has three parts")
}
