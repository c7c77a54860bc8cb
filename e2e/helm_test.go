package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// Several operators manage the same cluster in sequence: the one from config/default, a namespace-scoped one
// that Helm installs, none, and finally another one that Helm installs. The members must not be affected by
// these changes.
var _ = Describe("the Helm chart", Ordered, Serial, func() {
	const replicas = 3
	var (
		namespace string
		c         *cluster
		k         *availabilityChecker
		r         helmRelease
	)

	BeforeAll(func(ctx context.Context) {
		namespace = env.createNamespace(ctx)
		r = newHelmRelease(ctx, "store", namespace)
		c = createCluster(ctx, namespace, "handed", v1alpha1.EngineRocksDB, replicas)
		c.awaitReady(ctx)
		By("stopping the operator of config/default")
		env.scaleOperator(ctx, 0)
		DeferCleanup(func(ctx context.Context) { env.scaleOperator(ctx, env.operatorReplicas) })
		DeferCleanup(r.remove)
		k = c.startChecker(ctx, "handed/", replicas)
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) {
		if CurrentSpecReport().Failed() {
			out, err := env.runKubectl(ctx, "", "-n", namespace, "logs", "deployment/"+r.deployment(), "--tail=40")
			GinkgoWriter.Println(out, err)
		}
		env.collectOnFailure(ctx, namespace)
	})

	It("takes over a cluster without restarting its pods", func(ctx context.Context) {
		pods := c.podUIDs(ctx)
		r.apply(ctx)
		c.awaitReconciled(ctx, 1)
		Expect(c.podUIDs(ctx)).To(Equal(pods))
	}, NodeTimeout(readyTimeout))

	It("is upgraded without restarting a member", func(ctx context.Context) {
		pods := c.podUIDs(ctx)
		before := r.operator(ctx)
		r.apply(ctx, "--set", "extraArgs[0]=--log-level=debug,replicas=2,clusterReads=false")
		Expect(r.operator(ctx).Generation).To(BeNumerically(">", before.Generation))
		c.awaitReconciled(ctx, 2)
		Expect(c.podUIDs(ctx)).To(Equal(pods))
		var out string
		Eventually(func(ctx context.Context) (err error) { // an old pod may still be terminating
			out, err = env.runKubectl(ctx, "", "-n", namespace, "logs", "deployment/"+r.deployment(), "--all-pods")
			return err
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
		Expect(out).NotTo(ContainSubstring("forbidden"), "the operator lacks an RBAC permission")
	}, NodeTimeout(readyTimeout))

	It("is uninstalled, and the cluster keeps running", func(ctx context.Context) {
		pods := c.podUIDs(ctx)
		r.remove(ctx)
		Eventually(func(ctx context.Context) bool {
			return apierrors.IsNotFound(env.client.Get(ctx,
				client.ObjectKey{Namespace: namespace, Name: r.deployment()}, &appsv1.Deployment{}))
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(BeTrue())
		out, err := env.runKubectl(ctx, "", "get", "crd", "-o", "name")
		Expect(err).NotTo(HaveOccurred())
		Expect(out).To(ContainSubstring("metastoreclusters.metastore.io"))
		object, err := c.get(ctx)
		Expect(err).NotTo(HaveOccurred())
		Expect(object.DeletionTimestamp).To(BeNil())
		Expect(c.podUIDs(ctx)).To(Equal(pods))
		k.expectNoFailure("a change of operators")
		By("losing a pod while there is no operator")
		c.replacePod(ctx, 1)
	}, NodeTimeout(readyTimeout))

	It("is reinstalled, and applies the changes that were made meanwhile", func(ctx context.Context) {
		pods := c.podUIDs(ctx)
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
			object.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(20000))}
		})
		r.apply(ctx, "--set-string", imageValues("serverImage", env.serverImage))
		By("following docs/quickstart.md meanwhile")
		openTerminal(ctx, namespace).followTutorial(ctx)
		c.awaitReady(ctx)
		for name, uid := range c.podUIDs(ctx) {
			Expect(uid).NotTo(Equal(pods[name]), "pod %s was not restarted", name)
		}
		k.expectAllWatched(ctx)
		r.remove(ctx)
	}, NodeTimeout(2*readyTimeout))
})

// awaitReconciled makes a change that needs no restart, and waits until an operator has observed it. n must
// differ from the previous call.
func (c *cluster) awaitReconciled(ctx context.Context, n int32) {
	GinkgoHelper()
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.Update = &v1alpha1.UpdateSpec{MinReadySeconds: ptr.To(n)}
	})
	c.awaitReady(ctx)
}

// scaleOperator scales the operator Deployment of config/default and waits for the result.
func (e *environment) scaleOperator(ctx context.Context, replicas int32) {
	GinkgoHelper()
	_, err := e.runKubectl(ctx, "", "-n", e.operator.Namespace, "scale", "deployment/"+e.operator.Name,
		fmt.Sprintf("--replicas=%d", replicas))
	Expect(err).NotTo(HaveOccurred())
	Eventually(func(g Gomega, ctx context.Context) {
		var d appsv1.Deployment
		g.Expect(e.client.Get(ctx, e.operator, &d)).To(Succeed())
		g.Expect(d.Status.ObservedGeneration).To(Equal(d.Generation))
		g.Expect(d.Status.Replicas).To(Equal(replicas))
		g.Expect(d.Status.ReadyReplicas).To(Equal(replicas))
	}).WithContext(ctx).WithTimeout(nodeTimeout).Should(Succeed())
}

// helmRelease is a release of the metastore chart that watches only its own namespace.
type helmRelease struct {
	name, namespace string
	// chart is the chart's URL or directory, and image is the operator image.
	chart, image string
}

// newHelmRelease returns a release of the operator under test, whose chart comes from an OCI registry.
func newHelmRelease(ctx context.Context, name, namespace string) helmRelease {
	GinkgoHelper()
	r := helmRelease{name: name, namespace: namespace, image: env.operatorImage}
	r.chart = r.publishChart(ctx)
	return r
}

func (r helmRelease) deployment() string { return r.name + "-metastore-operator" }

func (r helmRelease) operator(ctx context.Context) *appsv1.Deployment {
	GinkgoHelper()
	d := &appsv1.Deployment{}
	Expect(env.client.Get(ctx, client.ObjectKey{Namespace: r.namespace, Name: r.deployment()}, d)).To(Succeed())
	return d
}

// apply installs or upgrades the release and waits for the operator. It needs --take-ownership and
// --force-conflicts because config/default installed the CRDs; users would not mix the two methods.
func (r helmRelease) apply(ctx context.Context, arguments ...string) {
	GinkgoHelper()
	r.helm(ctx, append([]string{
		"upgrade", "--install", r.name, r.chart, "--plain-http", "--take-ownership", "--force-conflicts", "--wait", "--timeout", "3m",
		"--set-string", imageValues("image", r.image),
		"--set", "replicas=1,watchNamespace=" + r.namespace,
	}, arguments...)...)
}

// imageValues returns the chart values that select an image.
func imageValues(value, image string) string {
	GinkgoHelper()
	repository, tag, ok := strings.Cut(image[strings.LastIndex(image, "/")+1:], ":")
	Expect(ok).To(BeTrue())
	registry := strings.TrimSuffix(image[:len(image)-len(repository+":"+tag)], "/")
	return fmt.Sprintf("%[1]s.registry=%[2]s,%[1]s.repository=%[3]s,%[1]s.tag=%[4]s", value, registry, repository, tag)
}

func (r helmRelease) remove(ctx context.Context) {
	GinkgoHelper()
	r.helm(ctx, "uninstall", r.name, "--ignore-not-found", "--wait")
}

func (r helmRelease) helm(ctx context.Context, arguments ...string) {
	GinkgoHelper()
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, mustGetenv("HELM"), append(arguments, "--namespace", r.namespace)...)
	home, err := os.MkdirTemp("", "helm") // ignores the user's own Helm settings
	Expect(err).NotTo(HaveOccurred())
	defer os.RemoveAll(home)
	cmd.Env = append(os.Environ(), "HELM_CACHE_HOME="+home, "HELM_CONFIG_HOME="+home, "HELM_DATA_HOME="+home)
	out, err := cmd.CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), "helm %v: %s", arguments, out)
}
