package controllertest

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member/membertest"
	"metastore.io/metastore/operator/resources"
)

const (
	clustersPerNamespace = 10
	backupsPerKeyspace   = 7
	parallelNamespaces   = 3
	// scaleTimeout is how long a phase may take on a busy machine.
	scaleTimeout = 30 * time.Minute

	scaleCluster = `{apiVersion: metastore.io/v1alpha1, kind: MetaStoreCluster, metadata: {name: %s}, spec: {
  replicas: %d, engine: RocksDB, storage: {size: 4Gi, storageClassName: grows}, keyspaces: {},
  resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 512Mi}},
  tls: {client: {mode: Required, source: {selfSigned: {}}, clientCertificates: Required}, peer: {mode: Required, source: {selfSigned: {}}}}}}`
	scaleKeyspace = `{apiVersion: metastore.io/v1alpha1, kind: MetaStoreKeyspace, metadata: {name: %s}, spec: {
  clusterRef: {name: %s}, quota: 256Mi, requestsPerSecond: 500}}`
	scaleSchedule = `{apiVersion: metastore.io/v1alpha1, kind: MetaStoreBackupSchedule, metadata: {name: %s}, spec: {
  schedule: "0 %d * * *", retention: {keepLast: 7}, template: {spec: %s}}}`
	scaleBackupSpec = `{keyspaceRef: {name: %s}, deletionPolicy: Delete, encryption: {secretRef: {name: backup-keys}},
  destination: {objectStore: {endpoint: "https://s3.example.org", bucket: backups, prefix: metastore, credentialsSecretRef: {name: s3-credentials}}}}`
)

// fleet is many Ready clusters with TLS and keyspaces. Each keyspace has a schedule and complete backups.
type fleet struct {
	clusters, keyspacesPerCluster int
	namespaces                    []*fixture
	members                       *membertest.Proxy
	proxyAddress                  string
	// kubelets maps a namespace to its *kubelet, and certificates maps a member's host name to its
	// *tls.Certificate.
	kubelets, certificates sync.Map
}

// newFleet has an operator create the clusters and keyspaces. Each namespace gets a separate operator for
// that, so that namespaces that are already populated cause no load in the meantime.
func newFleet(ctx context.Context, clusters, keyspaces, members int, operator string) *fleet {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	Expect(err).NotTo(HaveOccurred())
	fl := &fleet{clusters: clusters, keyspacesPerCluster: keyspaces / clusters, proxyAddress: l.Addr().String()}
	fl.members = &membertest.Proxy{
		LookupCluster: func(host string) (*membertest.FakeCluster, *tls.Certificate, error) { return fl.find(ctx, host) },
	}
	var serving sync.WaitGroup
	serving.Go(func() { fl.members.Serve(l) })
	DeferCleanup(serving.Wait)
	DeferCleanup(l.Close)
	var filling sync.WaitGroup
	slots := make(chan struct{}, parallelNamespaces)
	for left := clusters; left > 0; left -= clustersPerNamespace {
		slots <- struct{}{}
		f := newFixture(ctx)
		fl.namespaces = append(fl.namespaces, f)
		filling.Go(func() {
			defer GinkgoRecover()
			defer func() { <-slots }()
			fl.populate(f, min(left, clustersPerNamespace), members, operator)
		})
	}
	filling.Wait()
	return fl
}

// counts returns the number of objects by the name of their controller.
func (fl *fleet) counts() map[string]int {
	keyspaces := fl.clusters * fl.keyspacesPerCluster
	return map[string]int{
		"metastorecluster": fl.clusters, "metastorekeyspace": keyspaces,
		"metastorebackupschedule": keyspaces, "metastorebackup": keyspaces * backupsPerKeyspace,
	}
}

// populate has the operator create the clusters of a namespace, with one keyspace and one schedule each. The
// other keyspaces and schedules are copies of those.
func (fl *fleet) populate(f *fixture, clusters, members int, command string) {
	fl.kubelets.Store(f.namespace, f.kubelet)
	store := newSeeder(f)
	defer store.etcd.Close()
	cluster := func(i int) string { return fmt.Sprintf("store%d", i) }
	tenant := func(i, n int) string { return fmt.Sprintf("tenant-%d-%03d", i, n) }
	for i := range clusters {
		f.applyAsKubectl(scaleCluster, cluster(i), members)
		store.addBackups(tenant(i, 0))
	}
	operator := startProcess(fl, command, "--namespace="+f.namespace)
	defer operator.stop()
	f.awaitAllReady(v1alpha1.KindMetaStoreCluster)
	farthestHour := (time.Now().UTC().Hour() + 12) % 24
	for i := range clusters {
		f.applyAsKubectl(scaleSchedule, tenant(i, 0), farthestHour, fmt.Sprintf(scaleBackupSpec, tenant(i, 0)))
		f.applyAsKubectl(scaleKeyspace, tenant(i, 0), cluster(i))
	}
	f.awaitAllReady(v1alpha1.KindMetaStoreKeyspace)
	f.awaitAllReady("MetaStoreBackupSchedule")
	operator.stop()
	f.kubelet.stop()
	for i := range clusters {
		var copies []string
		for n := 1; n < fl.keyspacesPerCluster; n++ {
			copies = append(copies, tenant(i, n))
			fl.members.CopyKeyspace(resources.KeyspaceName(f.namespace, tenant(i, 0)), resources.KeyspaceName(f.namespace, tenant(i, n)))
		}
		store.copyTenant(tenant(i, 0), copies)
	}
	store.awaitWatchCache()
	fmt.Println(time.Now().Format(time.TimeOnly), "filled namespace", f.namespace)
}

// find returns the fake and the certificate for a host name of the form POD.SERVICE.NAMESPACE.svc.
func (fl *fleet) find(ctx context.Context, host string) (*membertest.FakeCluster, *tls.Certificate, error) {
	labels := strings.Split(host, ".")
	cluster, _, _ := strings.Cut(labels[0], "-")
	k, ok := fl.kubelets.Load(labels[2])
	if !ok {
		return nil, nil, fmt.Errorf("%s is no member", host)
	}
	certificate, ok := fl.certificates.Load(host)
	if !ok {
		s := &corev1.Secret{}
		if err := kube.Get(ctx, client.ObjectKey{Namespace: labels[2], Name: resources.MemberTLSSecretName(cluster)}, s); err != nil {
			return nil, nil, err
		}
		pair, err := tls.X509KeyPair(s.Data["client.crt"], s.Data["client.key"])
		if err != nil {
			return nil, nil, err
		}
		certificate, _ = fl.certificates.LoadOrStore(host, &pair)
	}
	return k.(*kubelet).fake(cluster), certificate.(*tls.Certificate), nil
}

// applyAsKubectl creates an object with the annotation of a client-side apply.
func (f *fixture) applyAsKubectl(manifest string, args ...any) {
	GinkgoHelper()
	text, err := yaml.YAMLToJSON(fmt.Appendf(nil, manifest, args...))
	Expect(err).NotTo(HaveOccurred())
	o := &unstructured.Unstructured{}
	Expect(o.UnmarshalJSON(text)).To(Succeed())
	o.SetNamespace(f.namespace)
	o.SetAnnotations(map[string]string{corev1.LastAppliedConfigAnnotation: string(text)})
	Expect(kube.Create(f.ctx, o, client.FieldOwner("kubectl-client-side-apply"))).To(Succeed())
}

// awaitAllReady waits until all objects of a kind in the namespace are Ready. It polls infrequently, because
// lists are expensive.
func (f *fixture) awaitAllReady(kind string) {
	GinkgoHelper()
	Eventually(f.ctx, func(g Gomega) {
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(v1alpha1.GroupVersion.WithKind(kind + "List"))
		g.Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
		for _, o := range list.Items {
			conditions, _, _ := unstructured.NestedSlice(o.Object, "status", "conditions")
			g.Expect(conditions).To(ContainElement(And(HaveKeyWithValue("type", "Ready"), HaveKeyWithValue("status", "True"))), o.GetName())
		}
	}).WithPolling(3 * time.Second).WithTimeout(scaleTimeout).Should(Succeed())
}
