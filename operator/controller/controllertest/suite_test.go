package controllertest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/prereq"
)

var (
	scheme = runtime.NewScheme()
	// operatorConfig is the client configuration of a user with exactly the operator's RBAC permissions.
	operatorConfig *rest.Config
	// adminConfig is the client configuration of a Kubernetes cluster administrator.
	adminConfig *rest.Config
	// kube is an uncached client with administrator permissions.
	kube client.WithWatch
	// nodeName is the name of the only Node that this Ginkgo process uses.
	nodeName string
	// serverBinary is the path of the MetaStore server, which the keyspace specs run.
	serverBinary string
	// etcdURL is the address of the API server's etcd. It is set only in the first process.
	etcdURL string
)

// Paths of the manifests that the suite installs in the API server.
const (
	crdDir   = "../../../config/crd/bases"
	roleFile = "../../../config/rbac/role.yaml"
)

// suiteEnv is what the first Ginkgo process passes to all processes: two kubeconfigs and the path of the
// server binary.
type suiteEnv struct {
	Admin, Operator []byte
	ServerBinary    string
}

// happyPath labels the specs that `make test` runs. All other specs are soak specs. Before adding either
// kind, consider a planner test: a spec costs about a CPU second per member.
var happyPath = Label("main")

// selected records whether go test has started TestController, TestSoakController or both. Ginkgo allows one
// RunSpecs per process, so TestController runs all specs if both are selected. t.Parallel pauses each test
// until the other one has been started.
var selected struct{ mainPath, soak bool }

// TestController runs the specs labeled with happyPath.
func TestController(t *testing.T) {
	selected.mainPath = true
	t.Parallel()
	if selected.soak {
		runSpecs(t, "")
	} else {
		runSpecs(t, "main")
	}
}

// TestSoakController runs the specs that are not labeled with happyPath.
func TestSoakController(t *testing.T) {
	prereq.Soak(t)
	selected.soak = true
	t.Parallel()
	if selected.mainPath {
		t.Skip("TestController runs the soak specs too")
	}
	runSpecs(t, "!main")
}

// runSpecs runs the specs that match a label filter.
//
// With SPEC_PROCESSES=4, as in `make test`, the specs are distributed over four processes. They
// share one API server; each process has its own node, and each spec its own namespace. Ginkgo's
// flags apply only to runs without SPEC_PROCESSES; -ginkgo.focus searches all specs.
func runSpecs(t *testing.T, labelFilter string) {
	prereq.KubeBinary(t, "test", "kube-controller-manager")
	if dir := os.Getenv(envSpecDir); dir != "" {
		if err := os.Chdir(dir); err != nil { // t.Chdir cannot be used in parallel tests
			t.Fatal(err)
		}
	} else if count := os.Getenv(envSpecProcesses); count != "" {
		runProcesses(t, count, labelFilter)
		return
	}
	RegisterFailHandler(Fail)
	ctrl.SetLogger(GinkgoLogr)
	// Each poll is a request to the API server, which is already busy.
	SetDefaultEventuallyPollingInterval(150 * time.Millisecond)
	SetDefaultConsistentlyPollingInterval(150 * time.Millisecond)
	suite, reporter := GinkgoConfiguration()
	suite.Timeout = suiteTimeout(t, suite.Timeout)
	if suite.LabelFilter == "" && len(suite.FocusStrings) == 0 {
		suite.LabelFilter = labelFilter
	}
	RunSpecs(t, "operator/controller", suite, reporter)
}

// The first function runs only in the first process.
var _ = SynchronizedBeforeSuite(func(ctx SpecContext) []byte {
	env := &envtest.Environment{
		// Allow more time than the default, for busy machines.
		CRDInstallOptions:        envtest.CRDInstallOptions{MaxTime: 2 * time.Minute},
		CRDDirectoryPaths:        []string{crdDir},
		ErrorIfCRDPathMissing:    true,
		ControlPlaneStartTimeout: 2 * time.Minute,
		ControlPlaneStopTimeout:  time.Minute,
	}
	// Users have bearer tokens, because the API server verifies a client certificate on every request.
	adminToken, shippedToken := rand.Text(), rand.Text()
	tokens := filepath.Join(GinkgoT().TempDir(), "tokens.csv")
	Expect(os.WriteFile(tokens,
		fmt.Appendf(nil, "%s,admin,admin,system:masters\n%s,operator,operator\n", adminToken, shippedToken), 0o600)).To(Succeed())
	env.ControlPlane.GetAPIServer().Configure().
		Set("token-auth-file", tokens).
		Append("disable-admission-plugins", "ServiceAccount").
		Append("enable-admission-plugins", "OwnerReferencesPermissionEnforcement").
		Set("enable-priority-and-fairness", "false") // with few clients, API Priority and Fairness only adds latency
	DeferCleanup(env.Stop) // stop the environment even if it has started only partly
	_, err := env.Start()
	Expect(err).NotTo(HaveOccurred())
	etcdURL = env.ControlPlane.Etcd.URL.String()

	u := suiteEnv{Admin: kubeconfig(env.Config, adminToken), Operator: kubeconfig(env.Config, shippedToken), ServerBinary: buildServer()}
	startControllers(u.Admin)
	connect(u)
	createStorageClasses(ctx)
	grantOperatorRole(ctx)
	text, err := json.Marshal(u)
	Expect(err).NotTo(HaveOccurred())
	return text
}, func(ctx SpecContext, text []byte) {
	var u suiteEnv
	Expect(json.Unmarshal(text, &u)).To(Succeed())
	connect(u)
	serverBinary = u.ServerBinary
	nodeName = fmt.Sprintf("node-%d", GinkgoParallelProcess())
	Expect(kube.Create(ctx, newNode())).To(Succeed())
})

// buildServer builds the server without RocksDB and returns its path. Omitting the debug
// information shortens the link time.
func buildServer() string {
	file := filepath.Join(GinkgoT().TempDir(), "metastore")
	cmd := exec.Command("go", "build", "-tags", "netgo,osusergo", "-ldflags=-s -w", "-o", file,
		"metastore.io/metastore/server/cmd/metastore")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=") // clears the limit that runProcesses sets
	out, err := cmd.CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), string(out))
	return file
}

// kubeconfig returns a kubeconfig for the API server of config, with a bearer token.
func kubeconfig(config *rest.Config, token string) []byte {
	c := clientcmdapi.NewConfig()
	c.Clusters["suite"] = &clientcmdapi.Cluster{Server: config.Host, CertificateAuthorityData: config.CAData}
	c.AuthInfos["suite"] = &clientcmdapi.AuthInfo{Token: token}
	c.Contexts["suite"] = &clientcmdapi.Context{Cluster: "suite", AuthInfo: "suite"}
	c.CurrentContext = "suite"
	text, err := clientcmd.Write(*c)
	Expect(err).NotTo(HaveOccurred())
	return text
}

// connect sets up a process's clients for the API server.
func connect(u suiteEnv) {
	Expect(clientgoscheme.AddToScheme(scheme)).To(Succeed())
	Expect(v1alpha1.AddToScheme(scheme)).To(Succeed())
	adminConfig, operatorConfig = restConfig(u.Admin), restConfig(u.Operator)
	var err error
	kube, err = client.NewWithWatch(adminConfig, client.Options{Scheme: scheme})
	Expect(err).NotTo(HaveOccurred())
}

func restConfig(kubeconfig []byte) *rest.Config {
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	Expect(err).NotTo(HaveOccurred())
	config.QPS, config.Burst = 1000, 2000
	config.NextProtos = []string{"http/1.1"} // HTTP/1.1 needs less CPU per request than HTTP/2
	return config
}

// startControllers runs kube-controller-manager with the controllers that a
// StatefulSet needs.
func startControllers(kubeconfig []byte) {
	dir := GinkgoT().TempDir()
	file := filepath.Join(dir, "kubeconfig")
	Expect(os.WriteFile(file, kubeconfig, 0o600)).To(Succeed())
	cmd := exec.Command(filepath.Join(os.Getenv("KUBEBUILDER_ASSETS"), "kube-controller-manager"),
		"--kubeconfig="+file, "--authentication-kubeconfig="+file, "--authorization-kubeconfig="+file,
		"--leader-elect=false", "--cert-dir="+dir, "--secure-port=0",
		"--kube-api-qps=500", "--kube-api-burst=1000",
		"--controllers=statefulset-controller,persistentvolumeclaim-protection-controller,"+
			"garbage-collector-controller,namespace-controller,job-controller,disruption-controller")
	cmd.Stdout, cmd.Stderr = GinkgoWriter, GinkgoWriter
	Expect(cmd.Start()).To(Succeed())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	DeferCleanup(func() {
		Expect(cmd.Process.Kill()).To(Succeed())
		<-ended
	})
}

// grantOperatorRole binds the ClusterRole in config/rbac to the user "operator".
func grantOperatorRole(ctx context.Context) {
	text, err := os.ReadFile(roleFile)
	Expect(err).NotTo(HaveOccurred())
	role := &rbacv1.ClusterRole{}
	Expect(yaml.UnmarshalStrict(text, role)).To(Succeed())
	Expect(kube.Create(ctx, role)).To(Succeed())
	Expect(kube.Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "operator"},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role.Name},
		Subjects:   []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: "operator"}},
	})).To(Succeed())
}

// createStorageClasses creates storage classes whose volumes expand online, with a new pod, offline, or not
// at all.
func createStorageClasses(ctx context.Context) {
	for name, grows := range map[string]bool{"grows": true, classResizeOnRestart: true, classResizeOffline: true, "fixed": false} {
		Expect(kube.Create(ctx, &storagev1.StorageClass{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Provisioner: "test.metastore.io/none", AllowVolumeExpansion: &grows,
		})).To(Succeed())
	}
}

// newNode returns this process's Node object.
func newNode() *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName, Labels: map[string]string{corev1.LabelHostname: nodeName}}}
}
