package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// runLabel marks the objects that hack/cluster/objects.sh deletes after the run.
const runLabel = "metastore.test/run"

// environment is the Kubernetes cluster that the suite runs against. These environment variables configure
// it:
//
//   - KUBECONFIG, KUBECTL, SERVER_IMAGE and OPERATOR_IMAGE.
//   - RUN_ID: the value of runLabel.
//   - REACH: "direct" if pod and Service addresses can be dialed, or "forward" if they are reachable only
//     through the API server.
//   - NODE_SH: a script that accepts "start|stop NODE" and "exec NODE COMMAND". It is empty if the suite does
//     not control the nodes.
//   - E2E_LOGS: the directory for the diagnostics of failed specs.
//   - RELEASE: the output directory of `make release-here`.
//   - HELM, ETCDCTL and S3_SERVER: binaries that some specs run.
//   - RELEASED_CHART, RELEASED_OPERATOR_IMAGE and RELEASED_SERVER_IMAGE: the released version, for the
//     upgrade specs.
type environment struct {
	config    *rest.Config
	client    client.Client
	clientset *kubernetes.Clientset

	kubectl, nodeScript        string
	serverImage, operatorImage string
	logDir                     string
	direct                     bool

	operator client.ObjectKey
	// operatorReplicas is the replica count in config/default.
	operatorReplicas int32
}

func newEnvironment() *environment {
	GinkgoHelper()
	config, err := clientcmd.BuildConfigFromFlags("", mustGetenv("KUBECONFIG"))
	Expect(err).NotTo(HaveOccurred())
	config.QPS, config.Burst = 50, 100
	scheme := runtime.NewScheme()
	Expect(clientgoscheme.AddToScheme(scheme)).To(Succeed())
	Expect(v1alpha1.AddToScheme(scheme)).To(Succeed())
	c, err := client.New(config, client.Options{Scheme: scheme})
	Expect(err).NotTo(HaveOccurred())
	clientset, err := kubernetes.NewForConfig(config)
	Expect(err).NotTo(HaveOccurred())
	return &environment{
		config: config, client: c, clientset: clientset,
		kubectl: mustGetenv("KUBECTL"), nodeScript: os.Getenv("NODE_SH"),
		serverImage: mustGetenv("SERVER_IMAGE"), operatorImage: mustGetenv("OPERATOR_IMAGE"),
		logDir: mustGetenv("E2E_LOGS"), direct: os.Getenv("REACH") == "direct",
	}
}

func mustGetenv(name string) string {
	GinkgoHelper()
	value := os.Getenv(name)
	Expect(value).NotTo(BeEmpty(), "%s is not set; run the suite with `make e2e`", name)
	return value
}

// runKubectl runs kubectl with the given standard input and returns its output.
func (e *environment) runKubectl(ctx context.Context, input string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, e.kubectl, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("kubectl %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// installOperator applies the release manifest, which is config/default with the images under test, and waits
// for the operator. The operator runs with the manifest's ServiceAccount.
func (e *environment) installOperator(ctx context.Context) {
	GinkgoHelper()
	manifest, err := os.ReadFile(releaseFile("metastore-*.yaml"))
	Expect(err).NotTo(HaveOccurred())
	e.runObjectsScript(ctx, "create", string(manifest))
	_, err = e.runKubectl(ctx, "", "wait", "--for=condition=Established", "crd/metastoreclusters.metastore.io", "--timeout=60s")
	Expect(err).NotTo(HaveOccurred())
	e.findOperator(ctx)
	e.awaitOperatorRollout(ctx)
}

// findOperator locates the Deployment that installOperator applied.
func (e *environment) findOperator(ctx context.Context) {
	GinkgoHelper()
	var deployments appsv1.DeploymentList
	Expect(e.client.List(ctx, &deployments)).To(Succeed())
	for _, d := range deployments.Items {
		for _, c := range d.Spec.Template.Spec.Containers {
			if c.Image == e.operatorImage {
				e.operator, e.operatorReplicas = client.ObjectKeyFromObject(&d), *d.Spec.Replicas
			}
		}
	}
	Expect(e.operator.Name).NotTo(BeEmpty(), "config/default has no Deployment with image %s", e.operatorImage)
}

// runObjectsScript creates the objects of a manifest, or deletes all objects of this run.
func (e *environment) runObjectsScript(ctx context.Context, action, manifest string) {
	GinkgoHelper()
	cmd := exec.CommandContext(ctx, "../hack/cluster/objects.sh", action, mustGetenv("RUN_ID"))
	cmd.Stdin = strings.NewReader(manifest)
	out, err := cmd.CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), "objects.sh %s: %s", action, out)
}

// createNamespace creates a namespace that is deleted when the Ginkgo container ends, unless KEEP=1.
func (e *environment) createNamespace(ctx context.Context) string {
	GinkgoHelper()
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "e2e-", Labels: map[string]string{runLabel: mustGetenv("RUN_ID")}}}
	Expect(e.client.Create(ctx, ns)).To(Succeed())
	if os.Getenv("KEEP") != "1" {
		DeferCleanup(func(ctx context.Context) {
			Expect(client.IgnoreNotFound(e.client.Delete(ctx, ns))).To(Succeed())
		})
	}
	// Jobs have no CPU request by default. On a saturated machine, such pods get almost no CPU time, and
	// their requests time out.
	Expect(e.client.Create(ctx, &corev1.LimitRange{
		ObjectMeta: metav1.ObjectMeta{Namespace: ns.Name, Name: "default-cpu"},
		Spec: corev1.LimitRangeSpec{Limits: []corev1.LimitRangeItem{{
			Type: corev1.LimitTypeContainer, DefaultRequest: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("50m")},
		}}},
	})).To(Succeed())
	return ns.Name
}

// power starts or stops a node, if the environment supports this.
func (e *environment) power(ctx context.Context, action, node string) {
	GinkgoHelper()
	out, err := exec.CommandContext(ctx, e.nodeScript, action, node).CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), "%s %s %s: %s", e.nodeScript, action, node, out)
}

// nodeReady reports whether a node's Ready condition is true.
func (e *environment) nodeReady(ctx context.Context, name string) (bool, error) {
	var node corev1.Node
	if err := e.client.Get(ctx, client.ObjectKey{Name: name}, &node); err != nil {
		return false, err
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue, nil
		}
	}
	return false, nil
}

// runOnNode runs a shell command on a node and returns its output.
func (e *environment) runOnNode(ctx context.Context, node, command string) string {
	GinkgoHelper()
	out, err := exec.CommandContext(ctx, e.nodeScript, "exec", node, "sh", "-euc", command).CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), "on %s: %s: %s", node, command, out)
	return strings.TrimSpace(string(out))
}

// awaitDeleted waits until an object no longer exists.
func (e *environment) awaitDeleted(ctx context.Context, object client.Object) {
	GinkgoHelper()
	Eventually(func(ctx context.Context) bool {
		return apierrors.IsNotFound(e.client.Get(ctx, client.ObjectKeyFromObject(object), object))
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(BeTrue(), "%T %s still exists", object, object.GetName())
}
