package e2e

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// tenantCount is the number of control planes that share the cluster. The first ones are disrupted, and the
// others must not be affected.
const tenantCount = 10

// Each tenant is a real kube-apiserver that stores its data in a keyspace of one three-member cluster.
var _ = Describe("Control planes on keyspaces", longRunning, func() {
	var namespace string
	BeforeEach(func(ctx context.Context) {
		if os.Getenv("KUBE_IMAGE") == "" {
			Skip("needs a kube-apiserver image: run make e2e-tenants")
		}
		namespace = env.createNamespace(ctx)
	})
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("are isolated from disruptions of other tenants", func(ctx context.Context) {
		host := createCluster(ctx, namespace, "host", v1alpha1.EngineRocksDB, 3, withKeyspacesAndTLS, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Resources.Limits[corev1.ResourceMemory] = resource.MustParse("1Gi")
		})
		host.awaitReady(ctx)
		pods := host.podUIDs(ctx)
		var tenants []*tenant
		for i := range tenantCount { // sequentially, because each startup is expensive on a small machine
			t := newTenant(ctx, host, fmt.Sprintf("tenant-%d", i))
			t.awaitServing(ctx)
			tenants = append(tenants, t)
		}
		Expect(host.podUIDs(ctx)).To(Equal(pods), "creating a keyspace restarted members")
		quiet := tenants[4:]
		for _, t := range quiet {
			t.startHeartbeat()
		}

		By("flooding one tenant")
		tenants[0].flood(ctx, 15*time.Second)
		expectHeartbeats(ctx, quiet, "another tenant was flooded")

		By("exhausting and raising one tenant's quota")
		tenants[1].setQuota(ctx, "1Mi")
		n := 0
		Eventually(func(ctx context.Context) error {
			n++
			return tenants[1].write(ctx, fmt.Sprint("x", n), strings.Repeat("x", 100<<10))
		}).
			WithContext(ctx).WithTimeout(progressTimeout).Should(MatchError(ContainSubstring("database space exceeded")))
		tenants[1].setQuota(ctx, "256Mi")
		Eventually(func(ctx context.Context) error {
			return tenants[1].write(ctx, "x", "y")
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())

		By("deleting one tenant")
		Expect(env.client.Delete(ctx, tenants[2].keyspace(ctx))).To(Succeed())
		env.awaitDeleted(ctx, tenants[2].keyspace(ctx))
		Eventually(func(ctx context.Context) error {
			return tenants[2].write(ctx, "x", "y")
		}).WithContext(ctx).WithTimeout(progressTimeout).ShouldNot(Succeed())

		By("restoring one tenant while its API server runs")
		expectLiveRestore(ctx, host, tenants[3])
		expectHeartbeats(ctx, quiet, "others were full, deleted and restored")

		By("restarting the leader")
		host.replacePod(ctx, host.leader(ctx))
		expectHeartbeats(ctx, quiet, "a member was replaced")

		By("killing the leader")
		host.awaitReady(ctx) // so that the status names the current leader
		expectHeartbeats(ctx, quiet, "the cluster became ready again")
		host.kill(ctx, host.leader(ctx))
		for _, t := range quiet {
			t.heartbeat.clearFailures()
		}
		expectHeartbeats(ctx, quiet, "a member was killed")
	}, NodeTimeout(15*time.Minute))
})

// newTenant creates a keyspace, and starts an API server on it.
func newTenant(ctx context.Context, host *cluster, name string) *tenant {
	GinkgoHelper()
	quota := resource.MustParse("256Mi")
	Expect(env.client.Create(ctx, &v1alpha1.MetaStoreKeyspace{
		ObjectMeta: metav1.ObjectMeta{Namespace: host.key.Namespace, Name: name},
		Spec: v1alpha1.MetaStoreKeyspaceSpec{
			ClusterRef: v1alpha1.KeyspaceClusterRef{Name: host.key.Name}, Quota: &quota, DeletionPolicy: v1alpha1.KeyspaceDelete,
		},
	})).To(Succeed())
	return startAPIServer(ctx, host.key.Namespace, name)
}

// startAPIServer creates a service account key, and applies config/samples/keyspace_apiserver.yaml with the given
// name, the image in KUBE_IMAGE, and the given pairs of old and new text.
func startAPIServer(ctx context.Context, namespace, name string, replacements ...string) *tenant {
	GinkgoHelper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	Expect(err).NotTo(HaveOccurred())
	Expect(env.client.Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name + "-service-account"},
		Data: map[string][]byte{
			"sa.key": pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		},
	})).To(Succeed())
	sample, err := os.ReadFile(filepath.Join("..", "config", "samples", "keyspace_apiserver.yaml"))
	Expect(err).NotTo(HaveOccurred())
	manifest := strings.NewReplacer(append(replacements, "blue", name)...).Replace(string(sample))
	before, rest, _ := strings.Cut(manifest, "image: ")
	_, rest, found := strings.Cut(rest, "\n")
	Expect(found).To(BeTrue(), "the sample has no image")
	_, err = env.runKubectl(ctx, before+"image: "+os.Getenv("KUBE_IMAGE")+"\n"+rest, "-n", namespace, "apply", "-f", "-")
	Expect(err).NotTo(HaveOccurred())
	return &tenant{namespace: namespace, name: name}
}

func (t *tenant) keyspace(ctx context.Context) *v1alpha1.MetaStoreKeyspace {
	GinkgoHelper()
	k := &v1alpha1.MetaStoreKeyspace{}
	Expect(client.IgnoreNotFound(env.client.Get(ctx, client.ObjectKey{Namespace: t.namespace, Name: t.name}, k))).To(Succeed())
	k.Namespace, k.Name = t.namespace, t.name
	return k
}

func (t *tenant) setQuota(ctx context.Context, size string) {
	GinkgoHelper()
	_, err := env.runKubectl(ctx, "", "-n", t.namespace, "patch", "metastorekeyspace", t.name, "--type=merge", "-p",
		`{"spec":{"quota":"`+size+`"}}`)
	Expect(err).NotTo(HaveOccurred())
}

// awaitServing waits until the keyspace and then its API server are ready.
func (t *tenant) awaitServing(ctx context.Context) {
	GinkgoHelper()
	Eventually(func(g Gomega, ctx context.Context) {
		k := t.keyspace(ctx)
		g.Expect(meta.IsStatusConditionTrue(k.Status.Conditions, v1alpha1.ConditionReady)).
			To(BeTrue(), "%s: %+v", t.name, k.Status.Conditions)
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	t.awaitAPIServer(ctx)
}

// awaitAPIServer waits until the API server is ready, and connects to it.
func (t *tenant) awaitAPIServer(ctx context.Context) {
	GinkgoHelper()
	Eventually(func(ctx context.Context) (bool, error) {
		var pods corev1.PodList
		err := env.client.List(ctx, &pods, client.InNamespace(t.namespace), client.MatchingLabels{"control-plane": t.name})
		if err != nil || len(pods.Items) != 1 {
			return false, err
		}
		t.pod = pods.Items[0].Name
		return podReady(pods.Items[0]), nil
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(BeTrue(), "the API server of %s is not ready", t.name)
	t.connect(ctx)
}
