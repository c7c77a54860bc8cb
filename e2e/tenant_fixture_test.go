package e2e

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const apiPort = 6443

// tenant is a control plane: a kube-apiserver, and a client of it.
type tenant struct {
	namespace, name, pod string
	config               *rest.Config
	api                  *kubernetes.Clientset
	heartbeat            *heartbeat
}

// connect creates a client for the API server's pod.
func (t *tenant) connect(ctx context.Context) {
	GinkgoHelper()
	pod := &corev1.Pod{}
	Expect(env.client.Get(ctx, client.ObjectKey{Namespace: t.namespace, Name: t.pod}, pod)).To(Succeed())
	config := &rest.Config{
		Host: "https://" + net.JoinHostPort(pod.Status.PodIP, fmt.Sprint(apiPort)), BearerToken: "change-me",
		TLSClientConfig: rest.TLSClientConfig{Insecure: true}, QPS: 1000, Burst: 1000, Timeout: 30 * time.Second,
	}
	t.config = config
	if !env.direct {
		config.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return env.forwardTo(ctx, t.namespace, t.pod, apiPort)
		}
	}
	var err error
	t.api, err = kubernetes.NewForConfig(config)
	Expect(err).NotTo(HaveOccurred())
}

// write creates or updates a ConfigMap.
func (t *tenant) write(ctx context.Context, name, value string) error {
	maps := t.api.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"value": value}}
	_, err := maps.Update(ctx, object, metav1.UpdateOptions{})
	if apierrors.IsNotFound(err) {
		_, err = maps.Create(ctx, object, metav1.CreateOptions{})
	}
	return err
}

// flood creates objects for the duration d, as fast as the API server accepts them.
func (t *tenant) flood(ctx context.Context, d time.Duration) {
	GinkgoHelper()
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var clients sync.WaitGroup
	var mu sync.Mutex
	created := 0
	for c := range 10 {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if t.write(ctx, fmt.Sprintf("flood-%d-%d", c, i), strings.Repeat("x", 10<<10)) == nil {
					mu.Lock()
					created++
					mu.Unlock()
				}
			}
		})
	}
	clients.Wait()
	GinkgoWriter.Printf("%s: %d objects in %s\n", t.name, created, d)
	Expect(created).To(BeNumerically(">", 100))
}

// heartbeat is a client that continuously updates an object and watches it.
type heartbeat struct {
	mu            sync.Mutex
	written, seen int
	failures      []error
	lastWrite     time.Time
	maxGap        time.Duration
}

func (t *tenant) startHeartbeat() {
	ctx, cancel := context.WithCancel(context.Background())
	DeferCleanup(cancel)
	b := &heartbeat{lastWrite: time.Now()}
	t.heartbeat = b
	go t.watchHeartbeat(ctx, b)
	go func() {
		ticker := time.NewTicker(500 * time.Millisecond)
		defer ticker.Stop()
		for n := 1; ctx.Err() == nil; n++ {
			err := t.write(ctx, "beat", fmt.Sprint(n))
			b.mu.Lock()
			if err == nil {
				b.maxGap = max(b.maxGap, time.Since(b.lastWrite))
				b.lastWrite, b.written = time.Now(), n
			} else if ctx.Err() == nil {
				b.failures = append(b.failures, err)
			}
			b.mu.Unlock()
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	}()
}

// clearFailures discards the failed writes so far. Writes may fail while a killed member is down;
// expectHeartbeats still limits the gap to 10 seconds.
func (b *heartbeat) clearFailures() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failures = nil
}

// watchHeartbeat watches the heartbeat object, and restarts the watch when it closes.
func (t *tenant) watchHeartbeat(ctx context.Context, b *heartbeat) {
	for ctx.Err() == nil {
		w, err := t.api.CoreV1().ConfigMaps(metav1.NamespaceDefault).Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=beat"})
		if err != nil {
			select { // back off before retrying
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
			}
			continue
		}
		for e := range w.ResultChan() {
			if object, ok := e.Object.(*corev1.ConfigMap); ok {
				n := 0
				_, _ = fmt.Sscan(object.Data["value"], &n)
				b.mu.Lock()
				b.seen = max(b.seen, n)
				b.mu.Unlock()
			}
		}
	}
}

// expectHeartbeats expects that no write of these tenants failed or was slow, and that their watches see new
// writes.
func expectHeartbeats(ctx context.Context, tenants []*tenant, while string) {
	GinkgoHelper()
	for _, t := range tenants {
		b := t.heartbeat
		b.mu.Lock()
		written, failures, maxGap := b.written, b.failures, b.maxGap
		b.maxGap = 0
		b.mu.Unlock()
		Expect(failures).To(BeEmpty(), "writes of %s failed while %s", t.name, while)
		Expect(maxGap).To(BeNumerically("<", 10*time.Second), "%s waited while %s", t.name, while)
		Eventually(func() int { b.mu.Lock(); defer b.mu.Unlock(); return b.seen }).WithContext(ctx).WithTimeout(progressTimeout).
			Should(BeNumerically(">", written), "%s sees no more changes while %s", t.name, while)
		AddReportEntry("tenants", fmt.Sprintf("%s: %s waited %s at most", while, t.name, maxGap.Round(time.Millisecond)))
	}
}

// expectLiveRestore restores a tenant from a backup while its API server is running. The API server and its
// clients must see the old objects again.
func expectLiveRestore(ctx context.Context, host *cluster, t *tenant) {
	GinkgoHelper()
	Expect(t.write(ctx, "kept", "yesterday")).To(Succeed())
	yesterday := host.backUpKeyspace(ctx, t.name)

	Expect(t.write(ctx, "kept", "today")).To(Succeed())
	Expect(t.write(ctx, "new", "today")).To(Succeed())
	t.startHeartbeat()
	host.restoreKeyspace(ctx, t.name, yesterday)

	maps := t.api.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	for from, options := range map[string]metav1.ListOptions{"the store": {}, "the API server's cache": {ResourceVersion: "0"}} {
		Eventually(func(g Gomega, ctx context.Context) {
			list, err := maps.List(ctx, options)
			g.Expect(err).NotTo(HaveOccurred())
			found := map[string]string{}
			for _, m := range list.Items {
				found[m.Name] = m.Data["value"]
			}
			g.Expect(found).To(HaveKeyWithValue("kept", "yesterday"), "in %s", from)
			g.Expect(found).NotTo(HaveKey("new"), "in %s", from)
		}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
	}
	b := t.heartbeat
	b.mu.Lock()
	written := b.written
	b.mu.Unlock()
	Eventually(func() int { b.mu.Lock(); defer b.mu.Unlock(); return b.seen }).WithContext(ctx).WithTimeout(progressTimeout).
		Should(BeNumerically(">", written), "a watch that was open during the restore sees no more changes")
}
