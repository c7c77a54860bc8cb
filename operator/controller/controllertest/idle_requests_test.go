package controllertest

import (
	"flag"
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

var clusterCount = flag.Int("clusters", 5, "number of clusters that one operator manages concurrently")

// An idle operator sends no requests to the API server, regardless of the number of clusters: it reads from
// caches and has nothing to write.
var _ = Describe("Many clusters", func() {
	It("cause no API requests while nothing changes", func(ctx SpecContext) {
		f := newFixture(ctx)
		calls := &requestCounter{}
		passes := f.startCountingOperator(calls)
		before, start := heapBytes(), time.Now()
		for i := range *clusterCount {
			f.name = fmt.Sprintf("x-%d", i)
			f.create(1)
		}
		f.awaitAll(*clusterCount)
		AddReportEntry("figures", fmt.Sprintf("%d clusters ready after %s and %d calls of the operator",
			*clusterCount, time.Since(start).Round(time.Second), calls.reset()))
		settled := passes.get()
		Eventually(passes.get).WithTimeout(waitTimeout).Should(BeNumerically(">=", settled+2**clusterCount), "cluster reconciles")
		calls.reset() // discard the requests of the last status updates
		settled = passes.get()
		Eventually(passes.get).WithTimeout(waitTimeout).Should(BeNumerically(">=", settled+5**clusterCount), "cluster reconciles")
		created := calls.reset()
		AddReportEntry("figures", fmt.Sprintf("%d requests in %d reconciles; %d KiB of heap per cluster, including test overhead",
			created, passes.get()-settled, (heapBytes()-before)/uint64(*clusterCount)>>10))
		Expect(created).To(BeZero())
	}, NodeTimeout(5*time.Minute))
})

// startCountingOperator starts an operator, counts its API requests, and returns a counter of its reconciles.
func (f *fixture) startCountingOperator(calls *requestCounter) (passes *syncCounter) {
	GinkgoHelper()
	config := rest.CopyConfig(operatorConfig)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return calls.wrapTransport(next) })
	mgr := newManager(config, f.namespace)
	r := f.reconciler(mgr.GetClient(), mgr.GetAPIReader(), nil)
	r.MaxConcurrentReconciles, passes = 4, &syncCounter{} // 4 is the concurrency that the operator uses by default
	r.Now = func() time.Time {
		passes.add()
		return time.Now()
	}
	r.NewMemberClient = func(c *v1alpha1.MetaStoreCluster, _ member.Credentials) member.Client {
		return f.kubelet.fake(c.Name)
	}
	f.run(mgr, r)
	return passes
}

// awaitAll waits until n clusters of the namespace are ready.
func (f *fixture) awaitAll(n int) {
	GinkgoHelper()
	Eventually(func(g Gomega) int {
		list := &v1alpha1.MetaStoreClusterList{}
		g.Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
		ready := 0
		for _, c := range list.Items {
			if meta.IsStatusConditionTrue(c.Status.Conditions, v1alpha1.ConditionReady) {
				ready++
			}
		}
		return ready
	}).WithTimeout(4 * time.Minute).Should(Equal(n))
}

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

type syncCounter struct {
	mu sync.Mutex
	n  int
}

func (c *syncCounter) add() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
}

func (c *syncCounter) get() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}

// requestCounter counts requests to the API server, except for watches.
type requestCounter struct{ calls syncCounter }

// reset zeroes the count and returns its previous value.
func (c *requestCounter) reset() int {
	c.calls.mu.Lock()
	defer c.calls.mu.Unlock()
	n := c.calls.n
	c.calls.n = 0
	return n
}

func (c *requestCounter) wrapTransport(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.URL.Query().Get("watch") == "" {
			c.calls.add()
		}
		return next.RoundTrip(r)
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
