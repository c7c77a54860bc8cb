package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"metastore.io/metastore/api/v1alpha1"
)

// etcdManifest is a three-member etcd. Its parameter is the image.
const etcdManifest = `
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  replicas: 3
  serviceName: etcd
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, emptyDir: {}}]
      containers:
      - name: etcd
        image: %s
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        command: [etcd, --name=$(POD), --data-dir=/data/etcd,
          '--listen-client-urls=http://0.0.0.0:2379', '--advertise-client-urls=http://$(POD).etcd:2379',
          '--listen-peer-urls=http://0.0.0.0:2380', '--initial-advertise-peer-urls=http://$(POD).etcd:2380',
          '--initial-cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380']
        readinessProbe: {httpGet: {path: /readyz, port: 2379}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
`

// The steps of this spec are the output of `make demo-migration`.
var _ = Describe("A control plane on etcd", longRunning, func() {
	var namespace string
	BeforeEach(func(ctx context.Context) {
		if os.Getenv("KUBE_IMAGE") == "" {
			Skip("needs a kube-apiserver image: run make demo-migration")
		}
		namespace = env.createNamespace(ctx)
	})
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("moves to MetaStore without a lost write or a relist", func(ctx context.Context) {
		kubectl := func(input string, args ...string) {
			GinkgoHelper()
			Expect(env.runKubectl(ctx, input, append([]string{"-n", namespace}, args...)...)).Error().NotTo(HaveOccurred())
		}
		etcdURLs := []string{"http://etcd-0.etcd:2379", "http://etcd-1.etcd:2379", "http://etcd-2.etcd:2379"}
		startOn := func(name, servers string, replacements ...string) *tenant {
			return startAPIServer(ctx, namespace, name, append(replacements,
				"--etcd-servers=$(STORE)", "--etcd-servers="+servers+"\n        - --shutdown-watch-termination-grace-period=1s",
				"port: api, scheme: HTTPS}", "port: api, scheme: HTTPS}\n          periodSeconds: 1",
				"valueFrom: {secretKeyRef: {name: blue-keyspace, key: endpoint}}", "value: unused",
				"secretName: blue-keyspace", "secretName: store-client-tls\n          optional: true")...)
		}

		By("starting a three-member etcd and two kube-apiservers")
		kubectl(fmt.Sprintf(etcdManifest, os.Getenv("KUBE_IMAGE")), "apply", "-f", "-")
		kubectl("", "rollout", "status", "statefulset/etcd", "--timeout="+readyTimeout.String())
		plane := &controlPlane{}
		for i := range plane.servers {
			plane.servers[i].Store(startOn(fmt.Sprint("old-", i), strings.Join(etcdURLs, ","),
				"- --etcd-cafile", "# --etcd-cafile", "- --etcd-certfile", "# --etcd-certfile", "- --etcd-keyfile", "# --etcd-keyfile"))
		}
		for i := range plane.servers {
			plane.servers[i].Load().awaitAPIServer(ctx)
		}

		By("starting an informer, and a writer on each kube-apiserver")
		plane.startClients()
		plane.expectProgress(ctx)

		By("creating a MetaStoreCluster with spec.replicaOf")
		store := createCluster(ctx, namespace, "store", v1alpha1.EngineRocksDB, 3, withKeyspacesAndTLS, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces, c.Spec.ReplicaOf = nil, &v1alpha1.ReplicaSpec{Endpoints: etcdURLs}
		})
		store.awaitReady(ctx)
		store.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaFollowing)
		plane.expectProgress(ctx)

		for i := range plane.servers {
			By(fmt.Sprintf("replacing kube-apiserver %d with one that uses the replica", i))
			replacement := startOn(fmt.Sprint("new-", i), fmt.Sprintf("https://%s:%d", store.serviceHost(), clientPort))
			replacement.awaitAPIServer(ctx)
			plane.expectProgress(ctx) // a watch can resume only at a revision that the new server's cache has
			old := plane.servers[i].Swap(replacement)
			plane.expectProgress(ctx)
			kubectl("", "delete", "deployment", old.name, "--cascade=foreground")
			plane.expectProgress(ctx)
		}

		By("setting spec.replicaOf.promote")
		store.edit(ctx, func(c *v1alpha1.MetaStoreCluster) { c.Spec.ReplicaOf.Promote = v1alpha1.PromotionGraceful })
		store.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaPromoted)
		plane.expectProgress(ctx)

		By("deleting etcd")
		kubectl("", "delete", "statefulset/etcd", "--cascade=foreground")
		plane.expectProgress(ctx)

		By("checking that no write failed or was lost, and that no cache was refilled")
		plane.verify(ctx)
	}, NodeTimeout(15*time.Minute))
})

// controlPlane is two API servers on one datastore, and their clients. A server can be swapped for another at any
// time, as behind a load balancer.
type controlPlane struct {
	servers [2]atomic.Pointer[tenant]
	// informer watches ConfigMaps through servers[0]. lists counts its requests for all of them.
	informer    cache.SharedInformer
	lists       atomic.Int32
	stopWriters func()

	mu       sync.Mutex
	acked    [2][]string // the names of the created ConfigMaps, by server
	failures []error
}

func (p *controlPlane) startClients() {
	maps := func() corev1client.ConfigMapInterface {
		config := rest.CopyConfig(p.servers[0].Load().config)
		config.Timeout = 0 // a timeout would end the watch
		return corev1client.NewForConfigOrDie(config).ConfigMaps(metav1.NamespaceDefault)
	}
	p.informer = cache.NewSharedInformer(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			p.lists.Add(1)
			return maps().List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			if o.SendInitialEvents != nil && *o.SendInitialEvents {
				p.lists.Add(1)
			}
			return maps().Watch(ctx, o)
		},
	}, &corev1.ConfigMap{}, 0)

	ctx, cancel := context.WithCancel(context.Background())
	writing, stopWriting := context.WithCancel(ctx)
	var informer, writers sync.WaitGroup
	p.stopWriters = func() { stopWriting(); writers.Wait() }
	DeferCleanup(func() { cancel(); writers.Wait(); informer.Wait() })
	informer.Go(func() { p.informer.RunWithContext(ctx) })
	for i := range p.servers {
		writers.Go(func() {
			ticker := time.NewTicker(50 * time.Millisecond)
			defer ticker.Stop()
			for n := 0; writing.Err() == nil; n++ {
				object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("write-%d-%d", i, n)}}
				_, err := p.servers[i].Load().api.CoreV1().ConfigMaps(metav1.NamespaceDefault).Create(ctx, object, metav1.CreateOptions{})
				p.mu.Lock()
				if err == nil {
					p.acked[i] = append(p.acked[i], object.Name)
				} else {
					p.failures = append(p.failures, err)
				}
				p.mu.Unlock()
				<-ticker.C
			}
		})
	}
}

func (p *controlPlane) ackedBy(server int) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acked[server]
}

// expectProgress waits until the informer has seen ten more writes through each server.
func (p *controlPlane) expectProgress(ctx context.Context) {
	GinkgoHelper()
	for i := range p.servers {
		goal := len(p.ackedBy(i)) + 10
		Eventually(p.ackedBy).WithArguments(i).WithContext(ctx).WithTimeout(progressTimeout).
			Should(WithTransform(func(s []string) int { return len(s) }, BeNumerically(">", goal)))
		Eventually(func() bool {
			_, seen, _ := p.informer.GetStore().GetByKey(metav1.NamespaceDefault + "/" + p.ackedBy(i)[goal])
			return seen
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(BeTrue(), "the informer is stuck")
	}
	GinkgoWriter.Printf("acknowledged writes: %d; lists by the informer: %d\n", len(p.ackedBy(0))+len(p.ackedBy(1)), p.lists.Load())
}

func (p *controlPlane) verify(ctx context.Context) {
	GinkgoHelper()
	p.stopWriters()
	Expect(p.failures).To(BeEmpty())
	var want []string
	for _, name := range append(p.acked[0], p.acked[1]...) {
		want = append(want, metav1.NamespaceDefault+"/"+name)
	}
	slices.Sort(want)
	Eventually(func() []string { return slices.Sorted(slices.Values(p.informer.GetStore().ListKeys())) }).
		WithContext(ctx).WithTimeout(progressTimeout).Should(Equal(want))
	Expect(p.lists.Load()).To(BeEquivalentTo(1), "the informer has relisted")
	for i := range p.servers {
		api := p.servers[i].Load().api
		Expect(api.CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(ctx)).To(
			MatchRegexp(`(?m)^apiserver_watch_cache_initializations_total\{.*resource="configmaps"\} 1$`), "the watch cache was refilled")
		// Unlike a list, a get reads the datastore and not the watch cache.
		for _, name := range p.acked[1-i] {
			Expect(api.CoreV1().ConfigMaps(metav1.NamespaceDefault).Get(ctx, name, metav1.GetOptions{})).Error().NotTo(HaveOccurred())
		}
	}
	GinkgoWriter.Printf("all %d writes succeeded and are in MetaStore; the informer listed once\n", len(want))
}
