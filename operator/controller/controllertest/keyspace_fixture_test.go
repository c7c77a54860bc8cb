package controllertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/operator/controller"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// rpcTimeout is how long an RPC to the member may take on a busy machine.
const rpcTimeout = waitTimeout / 3

// keyspaceFixture is a cluster with keyspaces. Its Kubernetes objects are the same as in other specs, but a
// real member on a local address hosts the keyspaces.
type keyspaceFixture struct {
	*fixture
	// address is the member's client address.
	address string
	// stopKeyspaceController stops the controller that startKeyspaceController started.
	stopKeyspaceController func()
}

// newKeyspaceFixture creates the cluster, and starts its member and the operator.
func newKeyspaceFixture(ctx context.Context, change ...func(*v1alpha1.MetaStoreCluster)) *keyspaceFixture {
	GinkgoHelper()
	f := &keyspaceFixture{fixture: newFixture(ctx), address: freeport.On("127.0.0.1")}
	f.startCluster(change...)
	f.startKeyspaceController()
	return f
}

// startCluster creates the cluster, and starts its member and the operator, except for the keyspace
// controller.
func (f *keyspaceFixture) startCluster(change ...func(*v1alpha1.MetaStoreCluster)) {
	GinkgoHelper()
	f.realMember = f.address
	f.startOperator()
	f.create(1, append(change, withKeyspaces)...)
	f.awaitReady()
	Eventually(f.keyspacesReady).WithTimeout(waitTimeout).Should(HavePrefix("True"))
	f.startMember()
}

// startMember starts the server with the members' certificates, if there are any, and waits until it serves.
func (f *keyspaceFixture) startMember() {
	GinkgoHelper()
	dir, peer, scheme := GinkgoT().TempDir(), freeport.On("127.0.0.1"), "http"
	args := []string{"--name=x-0", "--data-dir=" + filepath.Join(dir, "data"), "--storage-engine=memory", "--keyspace-domain=" + f.domain(),
		"--listen-peer-urls=http://" + peer, "--initial-advertise-peer-urls=http://" + peer, "--initial-cluster=x-0=http://" + peer}
	if f.cluster().Spec.TLS != nil {
		scheme = "https"
		for flag, key := range map[string]string{
			"cert-file": "client.crt", "key-file": "client.key", "trusted-ca-file": "client-ca.crt",
			"admin-trusted-ca-file": "admin-ca.crt",
		} {
			file := filepath.Join(dir, key)
			Expect(os.WriteFile(file, f.secret("x-tls").Data[key], 0o600)).To(Succeed())
			args = append(args, "--"+flag+"="+file)
		}
		args = append(args, "--client-cert-auth")
	}
	url := scheme + "://" + f.address
	cmd := exec.Command(serverBinary, append(args, "--listen-client-urls="+url, "--advertise-client-urls="+url)...)
	cmd.Stdout, cmd.Stderr = GinkgoWriter, GinkgoWriter
	Expect(cmd.Start()).To(Succeed())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	DeferCleanup(func() {
		// The error is ignored: if the process has already exited, a spec has failed because of that.
		_ = cmd.Process.Kill()
		<-ended
	})
	Eventually(func() error {
		_, err := f.serverKeyspace("none")
		return err
	}).WithTimeout(waitTimeout).Should(MatchError(member.ErrKeyspaceNotFound))
}

func (f *keyspaceFixture) domain() string { return "x-keyspaces." + f.namespace + ".svc" }

// keyspaceReconciler returns a new keyspace reconciler. It connects to the cluster as in production, except
// that the member is local.
func (f *keyspaceFixture) keyspaceReconciler(c client.Client, live client.Reader) *controller.KeyspaceReconciler {
	r := f.reconciler(c, live, f.fake)
	pace := r.RequeueIntervals
	return &controller.KeyspaceReconciler{
		Client: c, APIReader: live, EventRecorder: f.events, WatchNamespace: f.namespace, RequeueIntervals: pace, Now: time.Now,
		CertificateLifetimes:    pki.Lifetimes{CA: 1000 * time.Hour, LeafCertificate: 90 * time.Hour},
		ResolveMemberConnection: f.connector(c, live),
		NewKeyspaceClient:       func(c member.Credentials) member.KeyspaceAdmin { return realMembers(c) },
	}
}

func realMembers(c member.Credentials) *member.EtcdClient {
	return member.NewEtcdClient(member.Options{ObserveTimeout: rpcTimeout, AdminRequestTimeout: rpcTimeout}).WithCredentials(c)
}

// connector finds the cluster's members as the operator does, but redirects to the real member, if any.
func (f *fixture) connector(
	c client.Client, live client.Reader,
) func(context.Context, *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error) {
	r := f.reconciler(c, live, f.fake)
	return func(ctx context.Context, c *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error) {
		found, err := r.ResolveMemberConnection(ctx, c)
		if err == nil && len(found.Endpoints) > 0 && f.realMember != "" {
			scheme, _, _ := strings.Cut(found.Endpoints[0], ":")
			_, port, _ := net.SplitHostPort(f.realMember)
			found.Endpoints = []string{scheme + "://localhost:" + port} // the server certificate covers localhost
		}
		return found, err
	}
}

// startKeyspaceController runs the keyspace controller with the operator's RBAC permissions.
func (f *keyspaceFixture) startKeyspaceController(change ...func(*controller.KeyspaceReconciler)) {
	GinkgoHelper()
	mgr := newManager(operatorConfig, f.namespace)
	r := f.keyspaceReconciler(mgr.GetClient(), mgr.GetAPIReader())
	for _, fn := range change {
		fn(r)
	}
	Expect(r.SetupWithManager(mgr)).To(Succeed())
	f.stopKeyspaceController = startManager(mgr)
}

// createKeyspace creates a MetaStoreKeyspace.
func (f *keyspaceFixture) createKeyspace(name string, change ...func(*v1alpha1.MetaStoreKeyspace)) {
	GinkgoHelper()
	k := &v1alpha1.MetaStoreKeyspace{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: name},
		Spec:       v1alpha1.MetaStoreKeyspaceSpec{ClusterRef: v1alpha1.KeyspaceClusterRef{Name: f.name}},
	}
	for _, fn := range change {
		fn(k)
	}
	Expect(kube.Create(f.ctx, k)).To(Succeed())
}

func (f *keyspaceFixture) keyspace(name string) *v1alpha1.MetaStoreKeyspace {
	GinkgoHelper()
	k := &v1alpha1.MetaStoreKeyspace{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, k)).To(Succeed())
	return k
}

// keyspaceCondition returns a function that polls a condition of a MetaStoreKeyspace. The function returns ""
// while the status is stale.
func (f *keyspaceFixture) keyspaceCondition(name, conditionType string) func() string {
	return func() string {
		GinkgoHelper()
		k := f.keyspace(name)
		if k.Status.ObservedGeneration != k.Generation {
			return ""
		}
		return conditionOf(k.Status.Conditions, conditionType)
	}
}

func conditionOf(all []metav1.Condition, conditionType string) string {
	c := meta.FindStatusCondition(all, conditionType)
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%s %s: %s", c.Status, c.Reason, c.Message)
}

func (f *keyspaceFixture) awaitKeyspace(name string) {
	GinkgoHelper()
	Eventually(f.keyspaceCondition(name, v1alpha1.ConditionReady)).WithTimeout(waitTimeout).
		Should(HavePrefix("True"), func() string { return strings.Join(f.events.all(), "\n") })
}

// connectTo returns a client for the keyspace of Secret s that presents the client certificate in
// certificate. The suite has no DNS for keyspace names, so the client always dials the member directly.
func (f *keyspaceFixture) connectTo(s, certificate *corev1.Secret, change ...func(*clientv3.Config)) *clientv3.Client {
	GinkgoHelper()
	config := clientv3.Config{
		Endpoints: []string{string(s.Data["endpoint"])}, Logger: zap.NewNop(), DialTimeout: 20 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", f.address)
		})},
	}
	if len(certificate.Data["tls.crt"]) > 0 {
		pair, err := tls.X509KeyPair(certificate.Data["tls.crt"], certificate.Data["tls.key"])
		Expect(err).NotTo(HaveOccurred())
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
		Expect(config.TLS.RootCAs.AppendCertsFromPEM(s.Data["ca.crt"])).To(BeTrue())
	}
	for _, fn := range change {
		fn(&config)
	}
	c, err := clientv3.New(config)
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(func() { _ = c.Close() })
	return c
}

// tryAccess returns a function that reads from the keyspace of Secret s with the client certificate in
// certificate.
func (f *keyspaceFixture) tryAccess(s, certificate *corev1.Secret) func() error {
	return func() error {
		c := f.connectTo(s, certificate)
		defer c.Close()
		ctx, cancel := context.WithTimeout(f.ctx, 5*time.Second)
		defer cancel()
		_, err := c.Get(ctx, "x")
		return err
	}
}

// serverKeyspace returns the member's view of a MetaStoreKeyspace.
func (f *keyspaceFixture) serverKeyspace(name string) (member.Keyspace, error) {
	GinkgoHelper()
	members, endpoints := f.operatorClient()
	return members.GetKeyspace(f.ctx, endpoints, resources.KeyspaceName(f.namespace, name))
}

// operatorClient returns the client and the endpoints with which the operator manages keyspaces.
func (f *keyspaceFixture) operatorClient() (member.KeyspaceAdmin, []string) {
	GinkgoHelper()
	r := f.keyspaceReconciler(kube, kube)
	found, err := r.ResolveMemberConnection(f.ctx, f.fixture.cluster())
	Expect(err).NotTo(HaveOccurred())
	return r.NewKeyspaceClient(found.Credentials), found.Endpoints
}
