package e2e

import (
	"context"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// expectAuthLifecycle enables authentication on a running cluster, changes the root password, switches to JWT,
// scales down, and disables authentication. Scaling down shows that the operator authenticates as root.
func (c *cluster) expectAuthLifecycle(ctx context.Context) {
	GinkgoHelper()
	By("enabling authentication")
	c.writePassword(ctx, "first")
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.Auth = &v1alpha1.AuthSpec{RootCredentialsSecretRef: v1alpha1.SecretRef{Name: "root"}}
	})
	c.awaitAuthReady(ctx)
	c.expectCtlMemberList(ctx, 3, "--user=root:first")
	c.expectRefused(ctx, c.insecureClient(ctx, 0))
	first := c.startWriter(c.rootClient("first"), "root/")
	first.expectProgress(ctx, 10)

	By("changing the root password")
	c.writePassword(ctx, "second")
	Eventually(func(ctx context.Context) error {
		return c.tryPassword(ctx, "second")
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
	Expect(c.tryPassword(ctx, "first")).NotTo(Succeed())
	first.verifyWrites(ctx, c.rootClient("second"))
	c.awaitAuthReady(ctx)

	c.expectPodAdditions(ctx, "second")

	By("scaling down")
	c.scale(ctx, 1)
	c.awaitReady(ctx)
	Expect(c.tryPassword(ctx, "second")).To(Succeed())

	By("disabling authentication")
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.Auth = nil })
	Eventually(func(ctx context.Context) error {
		_, err := c.insecureClient(ctx, 0).Get(ctx, "root/")
		return err
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
	c.awaitReady(ctx)
}

// writePassword creates or updates the Secret "root".
func (c *cluster) writePassword(ctx context.Context, password string) {
	GinkgoHelper()
	secret := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.key.Namespace, Name: "root"}, Type: corev1.SecretTypeBasicAuth,
		Data: map[string][]byte{corev1.BasicAuthUsernameKey: []byte("root"), corev1.BasicAuthPasswordKey: []byte(password)},
	}
	err := env.client.Create(ctx, secret)
	if apierrors.IsAlreadyExists(err) {
		err = env.client.Update(ctx, secret)
	}
	Expect(err).NotTo(HaveOccurred())
}

// awaitAuthReady waits until the AuthReady condition is true.
func (c *cluster) awaitAuthReady(ctx context.Context) {
	GinkgoHelper()
	Eventually(func(g Gomega, ctx context.Context) {
		object, err := c.get(ctx)
		g.Expect(err).NotTo(HaveOccurred())
		g.Expect(meta.IsStatusConditionTrue(object.Status.Conditions, v1alpha1.ConditionAuthReady)).
			To(BeTrue(), "conditions %+v", object.Status.Conditions)
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
}

func (c *cluster) rootConfig(password string) clientv3.Config {
	config := c.clientConfig(0, nil)
	config.Username, config.Password = "root", password
	return config
}

func (c *cluster) rootClient(password string) *clientv3.Client {
	GinkgoHelper()
	return newClientFromConfig(c.rootConfig(password))
}

// tryPassword reads a key as root with the given password.
func (c *cluster) tryPassword(ctx context.Context, password string) error {
	config := c.rootConfig(password)
	config.DialTimeout = 5 * time.Second
	etcd, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer etcd.Close()
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err = etcd.Get(callCtx, "root/")
	return err
}
