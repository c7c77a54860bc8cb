package controllertest

import (
	"context"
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
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
)

var (
	scheme = runtime.NewScheme()
	// shipped is the config of a user with exactly the rights that the operator is shipped with.
	shipped *rest.Config
	// admin is the config of a user with every right.
	admin *rest.Config
	// kube reads and writes as admin, without a cache.
	kube client.WithWatch
	// nodeName is the one node of this process.
	nodeName string
)

// Files of the repository that the API server gets.
const (
	definitions = "../../../config/crd/bases"
	roleFile    = "../../../config/rbac/role.yaml"
)

// users are the kubeconfigs that the first process hands to all.
type users struct{ Admin, Shipped []byte }

// TestController runs all specs.
//
// With SPEC_PROCESSES=4, four processes share the specs out among them, as in
// `make test`. They have one API server; each has a node of its own, and each
// spec a namespace. Ginkgo's own flags are for runs without it.
func TestController(t *testing.T) {
	if os.Getenv("KUBEBUILDER_ASSETS") == "" {
		t.Fatal("KUBEBUILDER_ASSETS is not set: it names the folder with etcd, kube-apiserver and kube-controller-manager (make test sets it)")
	}
	if folder := os.Getenv(folderOfSpecs); folder != "" {
		t.Chdir(folder)
	} else if count := os.Getenv(processesWanted); count != "" {
		runProcesses(t, count)
		return
	}
	RegisterFailHandler(Fail)
	ctrl.SetLogger(GinkgoLogr)
	// Each poll is a call to the API server, which is busy enough.
	SetDefaultEventuallyPollingInterval(50 * time.Millisecond)
	suite, reporter := GinkgoConfiguration()
	suite.Timeout = timeForSpecs(t, suite.Timeout)
	RunSpecs(t, "operator/controller", suite, reporter)
}

// The first function runs in the first process alone.
var _ = SynchronizedBeforeSuite(func(ctx SpecContext) []byte {
	env := &envtest.Environment{
		CRDInstallOptions:        envtest.CRDInstallOptions{MaxTime: 2 * time.Minute}, // a busy machine takes long
		CRDDirectoryPaths:        []string{definitions},
		ErrorIfCRDPathMissing:    true,
		ControlPlaneStartTimeout: 2 * time.Minute,
		ControlPlaneStopTimeout:  time.Minute,
	}
	env.ControlPlane.GetAPIServer().Configure().
		Append("disable-admission-plugins", "ServiceAccount").
		Append("enable-admission-plugins", "OwnerReferencesPermissionEnforcement").
		Set("enable-priority-and-fairness", "false") // only slows a few clients down
	DeferCleanup(env.Stop) // also when only a part of it starts
	_, err := env.Start()
	Expect(err).NotTo(HaveOccurred())

	u := users{Admin: kubeconfig(env, "admin", "system:masters"), Shipped: kubeconfig(env, "operator")}
	startControllers(u.Admin)
	connect(u)
	makeClasses(ctx)
	grantShippedRole(ctx)
	text, err := json.Marshal(u)
	Expect(err).NotTo(HaveOccurred())
	return text
}, func(ctx SpecContext, text []byte) {
	var u users
	Expect(json.Unmarshal(text, &u)).To(Succeed())
	connect(u)
	nodeName = fmt.Sprintf("node-%d", GinkgoParallelProcess())
	Expect(kube.Create(ctx, newNode())).To(Succeed())
})

// kubeconfig makes a user.
func kubeconfig(env *envtest.Environment, name string, groups ...string) []byte {
	user, err := env.AddUser(envtest.User{Name: name, Groups: groups}, nil)
	Expect(err).NotTo(HaveOccurred())
	text, err := user.KubeConfig()
	Expect(err).NotTo(HaveOccurred())
	return text
}

// connect sets up a process's clients for the API server.
func connect(u users) {
	Expect(clientgoscheme.AddToScheme(scheme)).To(Succeed())
	Expect(v1alpha1.AddToScheme(scheme)).To(Succeed())
	admin, shipped = restConfig(u.Admin), restConfig(u.Shipped)
	var err error
	kube, err = client.NewWithWatch(admin, client.Options{Scheme: scheme})
	Expect(err).NotTo(HaveOccurred())
}

func restConfig(kubeconfig []byte) *rest.Config {
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	Expect(err).NotTo(HaveOccurred())
	config.QPS, config.Burst = 1000, 2000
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
		"--controllers=statefulset-controller,persistentvolumeclaim-protection-controller,disruption-controller,"+
			"garbage-collector-controller,namespace-controller,job-controller")
	cmd.Stdout, cmd.Stderr = GinkgoWriter, GinkgoWriter
	Expect(cmd.Start()).To(Succeed())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	DeferCleanup(func() {
		Expect(cmd.Process.Kill()).To(Succeed())
		<-ended
	})
}

// grantShippedRole gives the user operator the role of config/rbac.
func grantShippedRole(ctx context.Context) {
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

// makeClasses makes storage classes whose volumes grow, grow with a new pod, grow without a pod, and do not grow.
func makeClasses(ctx context.Context) {
	for name, grows := range map[string]bool{"grows": true, growsUnused: true, growsAlone: true, "fixed": false} {
		Expect(kube.Create(ctx, &storagev1.StorageClass{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Provisioner: "test.metastore.io/none", AllowVolumeExpansion: &grows,
		})).To(Succeed())
	}
}

// newNode is the one node.
func newNode() *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName, Labels: map[string]string{corev1.LabelHostname: nodeName}}}
}
