package e2e

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// requestTimeout is the generous timeout of a typical application.
const requestTimeout = 10 * time.Second

// availabilityChecker detects whether a disruption is visible to clients. Its clients use the default
// settings, including retries; some connect through the Service, and some to all members by name. Each client
// continuously runs puts, gets, transactions and deletes, and counts the failures. In addition, a watcher
// must see every put once and in order, and another client keeps a lease alive.
type availabilityChecker struct {
	prefix     string
	ttlSeconds int64 // lease TTL; a client abandons the lease after that long without a response
	pacer      *pacer
	stop       context.CancelFunc
	running    sync.WaitGroup

	mu         sync.Mutex
	requests   int
	unpaced    int            // requests that started while a member was shutting down
	failures   map[string]int // by operation and error message
	maxLatency time.Duration
	puts       map[string]int // acknowledged puts by client
	watched    map[string]int // number of the last put that the watcher saw, by client
	violations []string       // violated guarantees
}

// startChecker starts a checker that runs until shutdown is called or the Ginkgo container ends.
func (c *cluster) startChecker(ctx context.Context, prefix string, replicas int, edits ...func(*availabilityChecker)) *availabilityChecker {
	GinkgoHelper()
	run, cancel := context.WithCancel(context.Background())
	k := &availabilityChecker{
		prefix:     prefix,
		ttlSeconds: 15,
		pacer:      c.startPacer(),
		stop:       cancel,
		failures:   map[string]int{},
		puts:       map[string]int{},
		watched:    map[string]int{},
	}
	for _, edit := range edits {
		edit(k)
	}
	DeferCleanup(k.shutdown)
	watching, holding := c.defaultClient(ctx, replicas), c.defaultClient(ctx, 0)
	before, err := watching.Get(ctx, prefix)
	Expect(err).NotTo(HaveOccurred())
	k.spawn(func() { k.watch(run, watching, before.Header.Revision+1) })
	lease, err := holding.Grant(ctx, k.ttlSeconds)
	Expect(err).NotTo(HaveOccurred())
	k.spawn(func() { k.keepLeaseAlive(run, holding, lease.ID) })
	for i := range 4 {
		etcd := c.defaultClient(ctx, replicas*(i%2)) // alternates between the Service and the members
		k.spawn(func() { k.runWorkload(run, etcd, fmt.Sprintf("%sclient%d/", prefix, i)) })
	}
	return k
}

// withLongLease lets the lease survive a temporary loss of quorum.
func withLongLease(k *availabilityChecker) { k.ttlSeconds = 120 }

// defaultClient returns a client with default settings. It connects to the Service if members is 0, and
// otherwise to that many members by name.
func (c *cluster) defaultClient(ctx context.Context, members int) *clientv3.Client {
	GinkgoHelper()
	if members == 0 {
		address, dial := c.serviceAddress(ctx)
		return newClientFromConfig(clientv3.Config{Endpoints: []string{"http://" + address}, DialOptions: dialWith(dial)})
	}
	var endpoints []string
	for ordinal := range members {
		endpoints = append(endpoints, fmt.Sprintf("http://%s:%d", c.podName(ordinal), clientPort))
	}
	return newClientFromConfig(clientv3.Config{Endpoints: endpoints, DialOptions: dialWith(c.dialPod)})
}

func dialWith(dial func(context.Context, string) (net.Conn, error)) []grpc.DialOption {
	if dial == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithContextDialer(dial)}
}

func newClientFromConfig(config clientv3.Config) *clientv3.Client {
	GinkgoHelper()
	config.Logger = zap.NewNop() // the specs cause retries on purpose
	etcd, err := clientv3.New(config)
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(etcd.Close)
	return etcd
}

func (k *availabilityChecker) spawn(fn func()) { k.running.Go(fn) }

// runWorkload simulates one application.
func (k *availabilityChecker) runWorkload(ctx context.Context, etcd *clientv3.Client, prefix string) {
	for i := 1; ctx.Err() == nil; i++ {
		key, value := prefix+fmt.Sprint(i), fmt.Sprint(i)
		if k.request(ctx, "put", func(ctx context.Context) error {
			_, err := etcd.Put(ctx, prefix+"count", value)
			return err
		}) {
			k.recordPut(prefix, i)
		}
		k.request(ctx, "txn", func(ctx context.Context) error {
			_, err := etcd.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), "=", 0)).Then(clientv3.OpPut(key, value)).Commit()
			return err
		})
		k.request(ctx, "get", func(ctx context.Context) error {
			_, err := etcd.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(10))
			return err
		})
		k.request(ctx, "delete", func(ctx context.Context) error {
			_, err := etcd.Delete(ctx, key)
			return err
		})
	}
}

// request makes one request and reports whether it succeeded. The outcome is counted unless the checker was
// stopped meanwhile.
func (k *availabilityChecker) request(ctx context.Context, what string, fn func(context.Context) error) bool {
	paced := k.pacer.isCalm()
	if paced {
		time.Sleep(calmPause)
	}
	requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	start := time.Now()
	err := fn(requestCtx)
	if ctx.Err() != nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests++
	if !paced {
		k.unpaced++
	}
	k.maxLatency = max(k.maxLatency, time.Since(start))
	if err != nil {
		k.failures[what+": "+err.Error()]++
	}
	return err == nil
}

func (k *availabilityChecker) recordPut(prefix string, i int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.puts[prefix] = i
}

// watch checks that each client's counter increases by one at a time. A failed put may or may not have been
// applied, so after a failure only a repeated or decreasing value is a violation. expectAllWatched checks the
// final values.
func (k *availabilityChecker) watch(ctx context.Context, etcd *clientv3.Client, from int64) {
	for response := range etcd.Watch(ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		if err := response.Err(); err != nil && ctx.Err() == nil {
			k.recordViolation("the watch ended: %v", err)
		}
		for _, event := range response.Events {
			prefix, isCounter := strings.CutSuffix(string(event.Kv.Key), "count")
			if isCounter {
				k.recordEvent(prefix, string(event.Kv.Value))
			}
		}
	}
}

func (k *availabilityChecker) recordEvent(prefix, value string) {
	var i int
	if _, err := fmt.Sscan(value, &i); err != nil {
		k.recordViolation("the watch saw %q", value)
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if last := k.watched[prefix]; i != last+1 && len(k.failures) == 0 || i <= last {
		k.violations = append(k.violations, fmt.Sprintf("the watch of %s saw %d after %d", prefix, i, last))
	}
	k.watched[prefix] = i
}

// keepLeaseAlive keeps a lease alive while the checker runs.
func (k *availabilityChecker) keepLeaseAlive(ctx context.Context, etcd *clientv3.Client, lease clientv3.LeaseID) {
	responses, err := etcd.KeepAlive(ctx, lease)
	if err != nil {
		k.recordViolation("keep alive: %v", err)
		return
	}
	for range responses {
	}
	if ctx.Err() == nil {
		k.recordViolation("the lease was lost")
	}
}

func (k *availabilityChecker) recordViolation(format string, args ...any) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.violations = append(k.violations, fmt.Sprintf(format, args...))
}

func (k *availabilityChecker) shutdown() {
	k.stop()
	k.running.Wait()
}

// expectNoFailure reports and resets the request statistics, and expects no failed request and no violation.
func (k *availabilityChecker) expectNoFailure(scenario string) {
	GinkgoHelper()
	failures := k.expectNoViolations(scenario)
	Expect(failures).To(BeEmpty(), "the disruption was visible to clients")
}

// expectNoViolations is like expectNoFailure, but tolerates failed requests. It returns their counts by
// operation and error message.
func (k *availabilityChecker) expectNoViolations(scenario string) map[string]int {
	GinkgoHelper()
	k.mu.Lock()
	defer k.mu.Unlock()
	failed := 0
	for _, what := range slices.Sorted(maps.Keys(k.failures)) {
		failed += k.failures[what]
		GinkgoWriter.Printf("%6d x %s\n", k.failures[what], what)
	}
	AddReportEntry("downtime", fmt.Sprintf("%s: %d requests, %d of them during a shutdown, %d failed, the slowest took %s",
		scenario, k.requests, k.unpaced, failed, k.maxLatency.Round(time.Millisecond)))
	Expect(k.requests).To(BeNumerically(">", 100), "the clients made too few requests")
	Expect(k.violations).To(BeEmpty())
	k.requests, k.unpaced, k.maxLatency = 0, 0, 0
	return k.failures
}

// expectRequests waits until n more requests have completed.
func (k *availabilityChecker) expectRequests(ctx context.Context, n int) {
	GinkgoHelper()
	answered := func() int {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.requests
	}
	from := answered()
	Eventually(answered).WithContext(ctx).WithTimeout(progressTimeout).Should(BeNumerically(">=", from+n), "the clients make no progress")
}

// expectAllWatched waits until the watch has seen every acknowledged put.
func (k *availabilityChecker) expectAllWatched(ctx context.Context) {
	GinkgoHelper()
	k.mu.Lock()
	want := maps.Clone(k.puts)
	k.mu.Unlock()
	Eventually(func() []string {
		k.mu.Lock()
		defer k.mu.Unlock()
		var missing []string
		for prefix, i := range want {
			if k.watched[prefix] < i {
				missing = append(missing, fmt.Sprintf("%s: saw %d of %d", prefix, k.watched[prefix], i))
			}
		}
		return missing
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(BeEmpty())
}
